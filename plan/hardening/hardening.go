// Package hardening holds the table of hardening rules. They are the controls of the CIS Kubernetes
// Benchmark 1.12, numbered as in kube-bench's cis-1.12, and a few additional rules.
//
// Each rule has a hardening level, the tests that verify it, and the values that kinstall sets to
// satisfy it. Package plan reads flags, settings and file modes from the table. Package
// e2e/hardeningtest checks rendered files and real hosts against the same rules.
package hardening

import (
	"path"
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
)

// The components that rules apply to, by process name.
const (
	APIServer         = "kube-apiserver"
	ControllerManager = "kube-controller-manager"
	Scheduler         = "kube-scheduler"
	Kubelet           = "kubelet"
	KubeProxy         = "kube-proxy"
	Etcd              = "etcd"
)

// Rule is one hardening requirement, usually a control of the CIS benchmark.
type Rule struct {
	// ID is the benchmark's control number, or "" for an additional rule.
	ID string
	// Demand is the requirement, as the reference documentation shows it.
	Demand string
	// Level is the lowest level that includes the rule: inventory.HardeningBaseline or
	// inventory.HardeningCIS.
	Level string
	// The field Manual is true for controls that the benchmark does not score, because the right
	// value depends on the cluster.
	Manual bool
	// The fields Since and Until are the first and last Kubernetes minor versions that support the
	// rule's setting. "" means no limit.
	Since, Until string
	// Tests are the conditions that must all hold for the rule to pass. Each element has the type
	// Flag, Setting, Files, Absent, User, Authorizers or AnonymousPaths.
	Tests []any
	// The field Note explains a difference from the benchmark.
	Note string
}

// Applies reports whether the rule applies at a hardening level and Kubernetes version.
func (r Rule) Applies(level, version string) bool {
	minor := inventory.MinorOf(version)
	return (r.Level == inventory.HardeningBaseline || level == inventory.HardeningCIS) &&
		(r.Since == "" || inventory.CompareVersions(minor, r.Since) >= 0) &&
		(r.Until == "" || inventory.CompareVersions(minor, r.Until) <= 0)
}

// Flags returns the flags that the rules set for a component.
func Flags(program, level, version string) map[string]string {
	flags := map[string]string{}
	each(level, version, func(t any) {
		if f, ok := t.(Flag); ok && f.Program == program && f.Set != "" {
			flags[f.Name] = f.Set
		}
	})
	return flags
}

// KubeletSettings returns the KubeletConfiguration fields that the rules set.
func KubeletSettings(level, version string) map[string]any {
	settings := map[string]any{}
	each(level, version, func(t any) {
		if s, ok := t.(Setting); ok && s.Set != nil && len(s.Path) == 1 {
			settings[s.Path[0]] = s.Set
		}
	})
	return settings
}

// Mode returns the mode that the rules set for a file, or 0 if they set none.
func Mode(file, level, version string) uint32 {
	mode := uint32(0)
	each(level, version, func(t any) {
		if f, ok := t.(Files); ok && f.Set && f.Means(file) {
			mode = f.Mode
		}
	})
	return mode
}

func each(level, version string, do func(test any)) {
	for _, r := range Rules() {
		if r.Applies(level, version) {
			for _, t := range r.Tests {
				do(t)
			}
		}
	}
}

// The function "matches" reports whether a file path matches a pattern. A pattern has one of three
// forms:
//   - an exact path
//   - "DIR/", which matches DIR and everything below it
//   - "DIR/**/*.key", which matches the files below DIR whose base name matches *.key
func matches(pattern, file string) bool {
	if dir, name := path.Split(pattern); name == "" || path.Base(dir) == "**" {
		root := path.Clean(dir)
		if path.Base(dir) == "**" {
			root = path.Dir(root)
		}
		below := file == root || len(file) > len(root) && file[:len(root)+1] == root+"/"
		if name == "" {
			return below
		}
		ok, err := path.Match(name, path.Base(file))
		return below && ok && err == nil
	}
	return pattern == file
}

// A Flag is a test of a component's command-line flag. The test passes on hosts that don't run the
// component.
type Flag struct {
	Program, Name string
	Is            Is
	// The field Set holds the value that kinstall gives the flag to satisfy this rule. It is "" if
	// the rule sets nothing, because kinstall always passes the flag or because the flag must be
	// absent.
	Set string
}

// A Setting is a test of a field of the kubelet's configuration, or of kube-proxy's if Proxy is
// true.
type Setting struct {
	Path  []string
	Is    Is
	Set   any // the value that kinstall sets for this rule, or nil
	Proxy bool
}

// Files is a test of the modes and owners of files and directories. It skips missing
// paths.
type Files struct {
	// Paths are exact paths, "DIR/" for a whole tree, or "DIR/**/*.key" for matching names in a
	// tree.
	Paths []string
	// Mode is the most permissive mode allowed; 0 skips the check.
	Mode uint32
	// Owner is the required USER:GROUP; "" skips the check.
	Owner string
	// The field Set is true if kinstall sets the file mode for this rule.
	Set bool
}

// Means reports whether a file matches one of the patterns in f.Paths.
func (f Files) Means(file string) bool {
	return slices.ContainsFunc(f.Paths, func(p string) bool { return matches(p, file) })
}

// Absent is a test that a file does not exist.
type Absent struct{ Path string }

// User is a test of the user that a component runs as.
type User struct{ Program, Name string }

// Authorizers is a test of the API server's authorizers, which come from a flag or a
// configuration file.
type Authorizers struct{ Is Is }

// AnonymousPaths tests which paths allow anonymous requests.
type AnonymousPaths struct{}

// HealthPaths returns the paths that allow anonymous requests, because load balancers and probes
// have no credentials.
func HealthPaths() []string { return []string{"/healthz", "/livez", "/readyz"} }

// Is describes the values that a test accepts for a flag or setting. The zero value
// accepts any value, but not a missing one.
type Is struct {
	// If Unset is true, the value may be missing. If Nothing is true, the value must be missing.
	Unset, Nothing bool
	// The field Value holds the required value. It is ignored if it is "".
	Value string
	// The field Not holds a forbidden value. It is ignored if it is "".
	Not string
	// If the value is a list, it must contain the element in the field Has, and must not contain
	// the element in the field Lacks.
	Has, Lacks string
	// AtLeast is the lowest allowed number. It is ignored if it is 0.
	AtLeast int
	// The field Within lists the allowed elements of a list. It is ignored if it is empty.
	Within []string
}
