package inventory

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// Preparation is the `preparation` block, which configures the hosts' operating system.
type Preparation struct {
	SetHostname  bool              // if false (the default), a machine with a different hostname is an error
	Swap         string            // "off" (the default) disables swap permanently; "keep" does not change it
	MaxClockSkew time.Duration     // maximum clock difference between any two hosts; default 2s
	Sysctls      map[string]string // the user's kernel settings, in addition to kinstall's own
}

func preparationBlock() *schema.Block {
	return &schema.Block{
		Name: "preparation",
		Doc:  "Operating system settings of the hosts.",
		Example: `preparation {
  set_hostname = true
  sysctls      = { "fs.inotify.max_user_watches" = 1048576 }
}`,
		Attrs: []schema.Attr{
			{Name: "set_hostname", Kind: schema.Boolean(), Fallback: `false`,
				Doc:     "If `true`, kinstall sets each machine's hostname to the host's name, or to its hostname attribute. Otherwise a different hostname is an error.",
				Example: `true`},
			{Name: "swap", Kind: schema.Choice("off", "keep"), Fallback: `"off"`,
				Doc: "`off` disables swap permanently. `keep` does not change swap, and sets failSwapOn = false for the kubelet."},
			{Name: "max_clock_skew", Kind: schema.Duration(10 * time.Millisecond), Fallback: `"2s"`,
				Doc: "The largest allowed difference between the clocks of two hosts."},
			{Name: "sysctls", Kind: schema.TextMap("map of sysctls", sysctlName, sysctlValue),
				Doc:     "Additional kernel settings for every host. On hosts that run containers, kinstall raises fs.inotify.max_user_instances to at least 8192 and fs.inotify.max_user_watches to at least 1048576; values here override these minimums. You can't change settings that pod networking needs, such as `net.ipv4.ip_forward = 1`.",
				Example: `{ "fs.inotify.max_user_watches" = 1048576 }`},
		},
	}
}

// Sysctl is a kernel setting.
type Sysctl struct{ Name, Value string }

// ContainerSysctls returns the kernel settings that hosts with containers need
// (https://kubernetes.io/docs/setup/production-environment/container-runtimes/).
func (inv *Inventory) ContainerSysctls() []Sysctl {
	needed := []Sysctl{
		{"net.bridge.bridge-nf-call-ip6tables", "1"},
		{"net.bridge.bridge-nf-call-iptables", "1"},
		{"net.ipv4.ip_forward", "1"},
	}
	if inv.Network.Kind == NetworkOpenVSwitch {
		// With Open vSwitch, packets leave through the same bridge on which they arrived. The
		// kernel would answer with ICMP redirects, which let pods bypass the firewall. To turn
		// redirects off, send_redirects must be 0 both for "all" and for the bridge.
		needed = append(needed, Sysctl{"net.ipv4.conf.all.send_redirects", "0"})
	}
	return needed
}

// KubeletSysctls returns the kernel settings that a kubelet with protectKernelDefaults requires. It
// returns nil if that option is off, because the kubelet then sets them itself.
func (inv *Inventory) KubeletSysctls(k *Kubelet) []Sysctl {
	protects := inv.Cluster.Hardening == HardeningCIS
	if setting, set := k.Settings["protectKernelDefaults"].(bool); set {
		protects = setting
	}
	if flag, err := strconv.ParseBool(k.Args["protect-kernel-defaults"]); err == nil {
		protects = flag
	}
	if !protects {
		return nil
	}
	return []Sysctl{
		{"kernel.keys.root_maxbytes", "25000000"},
		{"kernel.keys.root_maxkeys", "1000000"},
		{"kernel.panic", "10"},
		{"kernel.panic_on_oops", "1"},
		{"vm.overcommit_memory", "1"},
		{"vm.panic_on_oom", "0"},
	}
}

// sysctls rejects values that would break pod networking or stop the kubelet.
func (r *rules) sysctls() {
	r.sysctlsOf(&r.inv.Preparation.Sysctls, &r.inv.Preparation)
	for _, s := range r.inv.Steps {
		r.sysctlsOf(&s.Sysctls, s)
	}
}

func (r *rules) sysctlsOf(values *map[string]string, block any) {
	if !r.Good(values, &r.inv.Network.Kind, &r.inv.Cluster.PodCIDRv6) || !slices.ContainsFunc(r.hosts, (*hostDecl).RunsContainers) {
		return
	}
	needed := append(r.inv.ContainerSysctls(), Sysctl{"net.ipv4.conf.all.forwarding", "1"}) // an alias of net.ipv4.ip_forward
	if r.inv.DualStack() && r.inv.Network.Bridged() {
		needed = append(needed, Sysctl{"net.ipv6.conf.all.forwarding", "1"})
	}
	kubelets := r.kubeletSysctls()
	for _, key := range slices.Sorted(maps.Keys(*values)) {
		for _, s := range kubelets {
			if strings.ReplaceAll(key, "/", ".") == s.Name && (*values)[key] != s.Value {
				r.Report(problem.InvalidSysctl.At(r.Subject(values, block, key), "%s must be %s. Kubelets don't start with any other value.", s.Name, s.Value).
					Advise("Remove it. Or set kubelet.settings = { protectKernelDefaults = false }; the kubelets then set the value themselves."))
			}
		}
		for _, s := range needed {
			if strings.ReplaceAll(key, "/", ".") == s.Name && (*values)[key] != s.Value {
				r.Report(problem.InvalidSysctl.At(r.Subject(values, block, key), "%s must be %s on hosts that run containers, because pod networking depends on it.", s.Name, s.Value).
					Advise("Leave it out."))
			}
		}
	}
}

// kubeletSysctls returns the kernel settings that kubelets require, taken from the first node whose
// kubelet requires any. preparation.sysctls applies to all hosts, so a conflict with one node is
// enough to reject a value.
func (r *rules) kubeletSysctls() []Sysctl {
	if !r.Good(&r.inv.Cluster.Hardening) || len(r.with(RoleMaster)) == 0 {
		return nil
	}
	for _, h := range r.hosts {
		if !h.IsNode() || !r.Good(&h.Kubelet.Settings, &h.Kubelet.Args) {
			continue
		}
		if needed := r.inv.KubeletSysctls(h.Kubelet); needed != nil {
			return needed
		}
	}
	return nil
}

var sysctlForm = regexp.MustCompile(`^[a-z0-9_-]+(\.[A-Za-z0-9_-]+|/[A-Za-z0-9_.-]+)+$`)

func sysctlName(s string) *problem.Problem {
	if !sysctlForm.MatchString(s) || strings.Contains(s, "..") {
		return problem.InvalidSysctl.New("%s is not the name of a kernel setting.", problem.Quote(s))
	}
	return nil
}

// sysctlValueForm matches one line of printable ASCII without leading or trailing spaces. The
// kernel returns such a value exactly as it was written.
var sysctlValueForm = regexp.MustCompile(`^[!-~]([ -~\t]*[!-~])?$`)

func sysctlValue(s string) *problem.Problem {
	if len(s) > 1024 || !sysctlValueForm.MatchString(s) {
		return problem.InvalidSysctl.New("%s is not a valid sysctl value: expected one line of printable ASCII, without leading or trailing spaces.", problem.Quote(s))
	}
	return nil
}
