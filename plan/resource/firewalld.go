package resource

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// FirewalldZone allows the cluster's traffic through firewalld. It uses a separate zone and policy,
// so that the user's zones and policies stay unchanged. It has no effect on hosts where firewalld
// is not running.
type FirewalldZone struct {
	Sources []string // addresses and prefixes from which all traffic is allowed, sorted
	Ports   []int    // TCP ports that are open to any client, sorted
}

// The names of the zone and the policy. firewalld requires them to differ.
const (
	FirewalldName       = "kinstall"
	FirewalldPolicyName = "kinstall-ports"
)

// firewalldScript prints the sources and ports in the zone and policy files, and whether firewalld
// has loaded the zone. It also prints the sources of other zones, because a source can be in only
// one zone.
const firewalldScript = `has firewall-cmd && systemctl is-active -q firewalld || exit
echo running
firewall-cmd --info-zone="$1" >/dev/null 2>&1 && echo loaded
for file in /etc/firewalld/zones/*.xml; do
	word=taken
	if [ "${file##*/}" = "$1.xml" ]; then word=source; fi
	sed -n 's/^.*<source .*address="\([^"]*\)".*$/'$word' \1/p' "$file"
done
sed -n 's/^.*<port .*port="\([^"]*\)".*$/port \1/p' "/etc/firewalld/policies/$2.xml"`

func (z FirewalldZone) ID() ID { return NewID(KindFirewalldZone, FirewalldName) }

func (z FirewalldZone) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindCondition, Name: "firewalld", Script: firewalldScript, Args: []string{FirewalldName, FirewalldPolicyName}}}
}

// On returns the zone as it must be configured on one host. It omits source addresses that belong
// to other zones there, because firewalld allows a source in only one zone.
func (z FirewalldZone) On(facts fact.Set) FirewalldZone {
	lines, _ := facts.Condition("firewalld")
	z.Sources = slices.DeleteFunc(slices.Clone(z.Sources), func(source string) bool { return slices.Contains(lines, "taken "+source) })
	return z
}

func (z FirewalldZone) Diff(facts fact.Set) (Change, error) {
	lines, err := facts.Condition("firewalld")
	if err != nil {
		return Change{}, err
	}
	if !slices.Contains(lines, "running") {
		record, _ := recorded(facts, z.ID())
		return Change{Action: NoOp, Record: record}, nil
	}
	var sources, ports, wanted []string
	for _, line := range lines {
		if source, ok := strings.CutPrefix(line, "source "); ok {
			sources = append(sources, source)
		} else if port, ok := strings.CutPrefix(line, "port "); ok {
			ports = append(ports, port)
		}
	}
	z = z.On(facts)
	for _, port := range z.Ports {
		wanted = append(wanted, fmt.Sprint(port))
	}
	zone, policy := z.Files()
	change := Change{Action: NoOp, Record: fact.Record{Digest: SHA256([]byte(zone + policy))}}
	for _, f := range []struct {
		name          string
		before, after []string
	}{{"allows", sources, z.Sources}, {"open to all", ports, wanted}} {
		if !slices.Equal(f.before, f.after) {
			change.Fields = append(change.Fields, Field{Name: f.name, Before: strings.Join(f.before, ", "), After: strings.Join(f.after, ", ")})
		}
	}
	switch loaded := slices.Contains(lines, "loaded"); {
	case loaded && len(change.Fields) == 0:
		return change, nil
	case len(sources)+len(ports) == 0:
		change.Action = Create
	case len(change.Fields) > 0:
		change.Action = Update
	default:
		change.Action = Update
		change.because(Drift, "firewalld has not loaded it")
	}
	change.compareRecord(facts, z.ID(), change.Record.Digest)
	return change, nil
}

// Files returns the contents of the zone file and the policy file (firewalld.zone(5),
// firewalld.policy(5)).
func (z FirewalldZone) Files() (zone, policy string) {
	var b strings.Builder
	b.WriteString(`<?xml version="1.0" encoding="utf-8"?>
<!-- Written by kinstall: the cluster's hosts and pods. -->
<zone target="ACCEPT">
  <short>kinstall</short>
`)
	for _, source := range z.Sources {
		fmt.Fprintf(&b, "  <source address=\"%s\"/>\n", source)
	}
	b.WriteString("</zone>\n")
	zone = b.String()
	b.Reset()
	b.WriteString(`<?xml version="1.0" encoding="utf-8"?>
<!-- Written by kinstall: ports of the cluster that clients from anywhere dial. -->
<policy target="CONTINUE">
  <short>kinstall-ports</short>
  <ingress-zone name="ANY"/>
  <egress-zone name="HOST"/>
`)
	for _, port := range z.Ports {
		fmt.Fprintf(&b, "  <port port=\"%d\" protocol=\"tcp\"/>\n", port)
	}
	b.WriteString("</policy>\n")
	return zone, b.String()
}
