package upstream

import (
	"embed"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// FlagLists holds the valid flags of each component and minor version. TestFlags in e2e/components
// generates the lists from the real binaries.
//
//go:embed flags/*.txt
var FlagLists embed.FS

// The names of the lists in FlagLists. All Kubernetes components share the list of feature gates.
const (
	APIServerProgram         = "kube-apiserver"
	ControllerManagerProgram = "kube-controller-manager"
	SchedulerProgram         = "kube-scheduler"
	KubeletProgram           = "kubelet"
	EtcdProgram              = "etcd"
	GateList                 = "feature-gates"
)

// Flags returns the valid flags of one version of a component. It returns nil if
// there is no list, in which case flags are not checked.
func Flags(program, version string) []string {
	list, err := FlagLists.ReadFile("flags/" + program + "-" + MinorOf(version) + ".txt")
	if err != nil {
		return nil
	}
	return strings.Fields(string(list))
}

// RemovedFlags lists flags that Kubernetes has removed, but that are still common in
// configurations. Each row has the components, their flags, the minor version that removed the
// flags (see the Kubernetes CHANGELOG), and the hint to show. The version may be "" if it is older
// than all supported versions.
var RemovedFlags = []struct{ Programs, Flags, since, say string }{
	{KubeletProgram, "pod-infra-container-image", "1.35", "Set runtime.sandbox_image instead."},
	{KubeletProgram, "container-runtime", "1.27", "Use the runtime block instead."},
	{KubeletProgram, "docker-endpoint image-pull-progress-deadline network-plugin network-plugin-mtu cni-conf-dir cni-bin-dir cni-cache-dir", "1.24",
		"Use the runtime and network blocks instead."},
	{APIServerProgram, "insecure-port insecure-bind-address port address", "1.24", "API servers serve only TLS, so omit the flag."},
	{ControllerManagerProgram, "pod-eviction-timeout enable-taint-manager", "1.27",
		"To set how long pods stay on an unreachable node, use api_server.args = { default-unreachable-toleration-seconds = 300 }."},
	{ControllerManagerProgram + " " + SchedulerProgram, "port address", "", "Omit the flag, or set bind-address."},
	{strings.Join([]string{APIServerProgram, ControllerManagerProgram, SchedulerProgram, KubeletProgram}, " "),
		"logtostderr alsologtostderr log-dir log-file log-file-max-size one-output stderrthreshold skip-headers skip-log-headers add-dir-header log-backtrace-at", "",
		"Omit the flag. Components log to standard error, and the journal or the container runtime stores the log."},
}

// etcdGates maps etcd's former --experimental-NAME flags to the feature gates that replace them.
// The key is NAME. The other experimental flags were only renamed to --NAME.
var etcdGates = map[string]string{
	"compact-hash-check-enabled":        "CompactHashCheck",
	"enable-lease-checkpoint":           "LeaseCheckpoint",
	"enable-lease-checkpoint-persist":   "LeaseCheckpointPersist",
	"initial-corrupt-check":             "InitialCorruptCheck",
	"stop-grpc-service-on-defrag":       "StopGRPCServiceOnDefrag",
	"txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}

// Removal looks up a removed flag. It returns the version that removed the flag, and a
// hint. Both are empty if the flag is not known to be removed.
func Removal(program, flag, version string) (since, say string) {
	if name, ok := strings.CutPrefix(flag, "experimental-"); ok && program == EtcdProgram && CompareVersions(MinorOf(version), "3.7") >= 0 {
		if gate := etcdGates[name]; gate != "" {
			return "3.7", "Set the feature gate " + gate + " in the flag \"feature-gates\" instead."
		}
		if slices.Contains(Flags(program, version), name) {
			return "3.7", "Use " + problem.Quote(name) + " instead."
		}
	}
	for _, row := range RemovedFlags {
		if slices.Contains(strings.Fields(row.Programs), program) && slices.Contains(strings.Fields(row.Flags), flag) && CompareVersions(MinorOf(version), row.since) >= 0 {
			return row.since, row.say
		}
	}
	return "", ""
}

// Args returns the attribute type for a map of flags. The type rejects malformed flag names and the
// flags that kinstall manages. The given function lists the managed flags.
func Args(table func() []Owned) schema.Kind {
	name := func(s string) *problem.Problem {
		if f := flagName(s); f != nil {
			return f
		}
		for _, o := range table() {
			if o.Flag == s {
				return problem.OwnedArgument.New("%q is set by kinstall: %s.", s, o.Why).Advise("%s", o.Instead)
			}
		}
		return nil
	}
	return schema.TextMap("map of flags", name, flagValue)
}

var flagForm = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*$`)

func flagName(s string) *problem.Problem {
	if len(s) <= 100 && flagForm.MatchString(s) {
		return nil
	}
	f := problem.InvalidArgument.New("%s is not the name of a flag.", problem.Quote(s))
	fixed := strings.ToLower(strings.ReplaceAll(strings.TrimLeft(s, "-"), "_", "-"))
	if name, _, ok := strings.Cut(fixed, "="); ok && flagForm.MatchString(name) {
		return f.Advise("Write the value after the key: %s = \"…\".", problem.Quote(name))
	}
	if flagForm.MatchString(fixed) && fixed != s {
		f.Advise("Write %s.", problem.Quote(fixed))
	}
	return f
}

// maxFlag limits a flag's value, in bytes. The kernel limits each argument to 128 KiB, and also
// limits their total size.
const maxFlag = 16 << 10

func flagValue(s string) *problem.Problem {
	if len(s) > maxFlag {
		return problem.InvalidArgument.New("The value %s has %d bytes; at most %d are allowed.", problem.Quote(s), len(s), maxFlag).Advise("Put the value in a file, if the component can read it from one.")
	}
	if f := schema.AnyText(s); f != nil {
		return problem.InvalidArgument.New("%s", f.Detail).Advise("Remove the character. A flag's value must be a single line.")
	}
	return nil
}
