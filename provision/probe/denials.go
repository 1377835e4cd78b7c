package probe

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/kinstall/kinstall/plan/clean"
	"github.com/kinstall/kinstall/plan/fact"
)

// A denial is an access that SELinux or AppArmor has blocked.
type denial struct {
	at      time.Time
	pid     string
	program string // the process name, which the kernel truncates to commLength
	domain  string // the SELinux domain without "_t", or the base name of the AppArmor profile
	text    string // the description for the user
	// object is the word for the denied object that a log would use: a file name, a port number or a
	// capability.
	object string
	// severe is true for a denied port or execution. Programs rarely just try these, as they try to
	// read optional files.
	severe bool
}

const (
	commLength = 15
	// failureWindow is how long before a unit's failure a denial can be its cause. It is longer than
	// systemd's default start timeout.
	failureWindow = 2 * time.Minute
	// startWindow is how long before the start of a unit's main process a denial can be the cause of
	// the unit's failure. It covers ExecStartPre.
	startWindow = 10 * time.Second
	// backOffWindow is longer than the kubelet's longest delay between two starts of a container.
	backOffWindow = 6 * time.Minute
)

// programs lists the units whose program has another name than the unit.
var programs = map[string]string{"docker.service": "dockerd", "kinstall-balancer.service": "haproxy", "kinstall-etcd-proxy.service": "haproxy"}

var (
	// denialRecord matches the kernel's record in auditd's log, or in the journal as a kernel message
	// or an audit record. Other records may quote any text, so the pattern is anchored.
	denialRecord = regexp.MustCompile(`^(?:(?:node=\S+ )?type=AVC msg=audit\((\d+)\.\d+:\d+\):|(\d+)\.\d+ \S+ (?:kernel: audit: type=1400 audit\(\S+\):|audit(?:\[\d+\])?: AVC)) ` +
		`(?:avc: +denied +\{ ([\w ]{1,200}) \} for |apparmor="DENIED" )(.*)`)
	denialField = regexp.MustCompile(`(\w+)=("[^"]*"|\S+)`)
	stateChange = regexp.MustCompile(`(?m)^StateChangeTimestampMonotonic=([1-9]\d{0,15})$`)
	// mayBeDenied matches a log that reports a denied access, or that has only systemd's messages.
	mayBeDenied = regexp.MustCompile(`(?i)^$|permission denied|operation not permitted|: (?:Main|Control) process exited`)
	mainPID     = regexp.MustCompile(`(?m)^ExecMainPID=([1-9]\d*)$`)
)

// readDenials parses the host's denials. The host sends them only if they may be needed.
func (p *parser) readDenials() {
	p.used["denials"] = true
	for line := range strings.Lines(string(p.answers["denials"].text)) {
		if d, ok := parseDenial(strings.TrimSuffix(line, "\n")); ok {
			p.denials = append(p.denials, d)
		}
	}
}

// parseDenial parses one record. It returns false for other lines, and for an access that a
// permissive SELinux has only logged.
func parseDenial(line string) (denial, bool) {
	record := denialRecord.FindStringSubmatch(line)
	if record == nil {
		return denial{}, false
	}
	seconds, err := strconv.ParseInt(record[1]+record[2], 10, 64)
	fields := denialFields(record[4])
	if err != nil || fields["permissive"] == "1" {
		return denial{}, false
	}
	// Until it executes a unit's program, systemd's child process has the name "(program)".
	d := denial{at: time.Unix(seconds, 0), pid: fields["pid"], program: strings.Trim(fields["comm"], "()")}
	name, port := cmp.Or(fields["path"], fields["name"]), cmp.Or(fields["src"], fields["dest"])
	d.object = cmp.Or(port, name[strings.LastIndex(name, "/")+1:], strings.TrimPrefix(fields["capname"], "sys_"))
	if record[3] == "" {
		access := fields["operation"] + " on " + cmp.Or(name, fields["family"], fields["class"])
		if capability := fields["capname"]; capability != "" {
			access = "the capability " + capability
		}
		d.domain, d.severe = path.Base(fields["profile"]), fields["operation"] == "exec" || fields["family"] != ""
		d.text = fmt.Sprintf("AppArmor denied %s for %s (profile %s)", access, d.program, fields["profile"])
		return d, true
	}
	object := fields["tclass"]
	if port != "" {
		object = "port " + port
	} else if name != "" {
		object += " " + name
	}
	access := fmt.Sprintf("%s on %s (%s)", record[3], object, contextType(fields["tcontext"]))
	if strings.HasPrefix(object, "capability") {
		access, d.object = "the capability "+record[3], strings.TrimPrefix(record[3], "sys_")
	}
	domain := contextType(fields["scontext"])
	d.domain, d.severe = strings.TrimSuffix(domain, "_t"), port != "" || strings.HasPrefix(record[3], "execute")
	d.text = fmt.Sprintf("SELinux denied %s for %s (%s)", access, d.program, domain)
	return d, true
}

// denialFields returns the KEY=VALUE pairs of a record, with values that are safe for a terminal.
func denialFields(text string) map[string]string {
	const maxValue = 200
	fields := map[string]string{}
	for _, field := range denialField.FindAllStringSubmatch(text, -1) {
		key, value := field[1], field[2]
		// The kernel writes a name with spaces or special characters in hexadecimal, without quotes.
		if decoded, err := hex.DecodeString(value); err == nil && (key == "comm" || key == "name" || key == "path" || key == "profile") {
			value = string(decoded)
		} else {
			value = strings.Trim(value, `"`)
		}
		if len(value) > maxValue {
			value = value[:maxValue] + "…"
		}
		fields[key] = clean.Text(value)
	}
	return fields
}

// contextType returns the type in an SELinux context, which is USER:ROLE:TYPE:LEVEL.
func contextType(context string) string {
	if parts := strings.Split(context, ":"); len(parts) > 2 {
		return parts[2]
	}
	return context
}

// unitDenial returns the value for fact.Unit.Denial. block holds the unit's systemd properties, and
// log holds all received lines, of which Unit.Log has only the last ones.
func (p *parser) unitDenial(name string, unit fact.Unit, block, log string, host fact.Host) string {
	if len(p.denials) == 0 {
		return ""
	}
	program, pid := cmp.Or(programs[name], strings.TrimSuffix(name, ".service")), ""
	if found := mainPID.FindStringSubmatch(block); found != nil {
		pid = found[1]
	}
	if unit.Running() && unit.Trouble() == "" {
		return p.likeliestDenial(program, pid, host.Time.Add(-min(time.Minute, unit.Age+time.Second)), func(d denial) int {
			if d.severe {
				return 1
			}
			return 0
		})
	}
	failed := host.Time
	if found := stateChange.FindStringSubmatch(block); found != nil {
		microseconds, _ := strconv.ParseInt(found[1], 10, 64) // the pattern limits the digits
		_, failed, _ = started(host, time.Duration(microseconds)*time.Microsecond, "")
	}
	since := failed.Add(-failureWindow)
	// If systemd has restarted the unit, the current start may not have reached the denial yet.
	if start := unit.StartedTime.Add(-startWindow); start.After(since) && unit.NRestarts == 0 {
		since = start
	}
	return p.likeliestDenial(program, pid, since, rankByLog(strings.TrimSpace(log)))
}

// podDenial returns the value for fact.Pod.Denial. A static pod has the name of its program.
func (p *parser) podDenial(name string, pod fact.Pod, host fact.Host) string {
	if len(p.denials) == 0 || pod.Trouble() == "" {
		return ""
	}
	return p.likeliestDenial(name, "", host.Time.Add(-backOffWindow), rankByLog(pod.Log))
}

// rankByLog returns a function that ranks a denial as the cause of a failure with the given log.
// Programs survive many denials. HAProxy, for example, tries to read the system's CAs at each start.
func rankByLog(log string) func(denial) int {
	words := strings.FieldsFunc(log, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`/:,;'"()[]`, r) })
	denied := mayBeDenied.MatchString(log)
	return func(d denial) int {
		switch {
		case slices.Contains(words, d.object):
			return 3
		case !denied:
			return 0
		case d.severe, strings.Contains(d.text, " denied the capability "):
			return 2
		}
		return 1
	}
}

// likeliestDenial describes the program's denial with the highest rank since the given time, and
// the latest of several. It never chooses a denial with rank 0. It recognizes the program by its
// process ID, its name, or its domain, which child processes inherit.
func (p *parser) likeliestDenial(program, pid string, since time.Time, rank func(denial) int) string {
	var best denial
	bestRank := 1
	for _, d := range p.denials {
		concerned := pid != "" && d.pid == pid || d.domain == program || d.program == program[:min(len(program), commLength)]
		if !concerned || d.at.Before(since.Truncate(time.Second)) {
			continue
		}
		if r := rank(d); r > bestRank || r == bestRank && !d.at.Before(best.at) {
			best, bestRank = d, r
		}
	}
	return best.text
}
