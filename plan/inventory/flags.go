package inventory

import (
	"embed"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/spelling"
)

// flagLists holds the valid flags of each component and minor version. TestFlags in e2e/components
// generates the lists from the real binaries.
//
//go:embed flags/*.txt
var flagLists embed.FS

// The names of the lists in flagLists. All Kubernetes components share the list of feature gates.
const (
	apiServerProgram         = "kube-apiserver"
	controllerManagerProgram = "kube-controller-manager"
	schedulerProgram         = "kube-scheduler"
	kubeletProgram           = "kubelet"
	etcdProgram              = "etcd"
	gateList                 = "feature-gates"
)

// The function `known` returns the valid flags of one version of a component. It returns nil if
// there is no list, in which case flags are not checked.
func known(program, version string) []string {
	list, err := flagLists.ReadFile("flags/" + program + "-" + MinorOf(version) + ".txt")
	if err != nil {
		return nil
	}
	return strings.Fields(string(list))
}

// removedFlags lists flags that Kubernetes has removed, but that are still common in
// configurations. Each row has the components, their flags, the minor version that removed the
// flags (see the Kubernetes CHANGELOG), and the hint to show. The version may be "" if it is older
// than all supported versions.
var removedFlags = []struct{ programs, flags, since, say string }{
	{kubeletProgram, "pod-infra-container-image", "1.35", "Set runtime.sandbox_image instead."},
	{kubeletProgram, "container-runtime", "1.27", "Use the runtime block instead."},
	{kubeletProgram, "docker-endpoint image-pull-progress-deadline network-plugin network-plugin-mtu cni-conf-dir cni-bin-dir cni-cache-dir", "1.24",
		"Use the runtime and network blocks instead."},
	{apiServerProgram, "insecure-port insecure-bind-address port address", "1.24", "API servers serve only TLS, so omit the flag."},
	{controllerManagerProgram, "pod-eviction-timeout enable-taint-manager", "1.27",
		"To set how long pods stay on an unreachable node, use api_server.args = { default-unreachable-toleration-seconds = 300 }."},
	{controllerManagerProgram + " " + schedulerProgram, "port address", "", "Omit the flag, or set bind-address."},
	{strings.Join([]string{apiServerProgram, controllerManagerProgram, schedulerProgram, kubeletProgram}, " "),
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

// The function removal looks up a removed flag. It returns the version that removed the flag, and a
// hint. Both are empty if the flag is not known to be removed.
func removal(program, flag, version string) (since, say string) {
	if name, ok := strings.CutPrefix(flag, "experimental-"); ok && program == etcdProgram && CompareVersions(MinorOf(version), "3.7") >= 0 {
		if gate := etcdGates[name]; gate != "" {
			return "3.7", "Set the feature gate " + gate + " in the flag \"feature-gates\" instead."
		}
		if slices.Contains(known(program, version), name) {
			return "3.7", "Use " + quote(name) + " instead."
		}
	}
	for _, row := range removedFlags {
		if slices.Contains(strings.Fields(row.programs), program) && slices.Contains(strings.Fields(row.flags), flag) && CompareVersions(MinorOf(version), row.since) >= 0 {
			return row.since, row.say
		}
	}
	return "", ""
}

// args returns the attribute type for a map of flags. The type rejects malformed flag names and the
// flags that kinstall manages. The given function lists the managed flags.
func args(table func() []owned) kind {
	name := func(s string) *problem {
		if f := flagName(s); f != nil {
			return f
		}
		for _, o := range table() {
			if o.flag == s {
				return problemf(ownedArgument, "%q is set by kinstall: %s.", s, o.why).advise("%s", o.instead)
			}
		}
		return nil
	}
	return textMap("map of flags", name, flagValue)
}

var flagForm = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*$`)

func flagName(s string) *problem {
	if len(s) <= 100 && flagForm.MatchString(s) {
		return nil
	}
	f := problemf(invalidArgument, "%s is not the name of a flag.", quote(s))
	fixed := strings.ToLower(strings.ReplaceAll(strings.TrimLeft(s, "-"), "_", "-"))
	if name, _, ok := strings.Cut(fixed, "="); ok && flagForm.MatchString(name) {
		return f.advise("Write the value after the key: %s = \"…\".", quote(name))
	}
	if flagForm.MatchString(fixed) && fixed != s {
		f.advise("Write %s.", quote(fixed))
	}
	return f
}

// maxFlag limits a flag's value, in bytes. The kernel limits each argument to 128 KiB, and also
// limits their total size.
const maxFlag = 16 << 10

func flagValue(s string) *problem {
	if len(s) > maxFlag {
		return problemf(invalidArgument, "The value %s has %d bytes; at most %d are allowed.", quote(s), len(s), maxFlag).advise("Put the value in a file, if the component can read it from one.")
	}
	if f := anyText(s); f != nil {
		return problemf(invalidArgument, "%s", f.Detail).advise("Remove the character. A flag's value must be a single line.")
	}
	return nil
}

// The method flags checks that each component's version knows the flags and feature gates that the
// inventory sets.
func (r *rules) flags() {
	inv := r.inv
	if e := &inv.Etcd; r.good(&e.Version) {
		r.flagsOf(etcdProgram, e.Version, ownedEtcdArgs, &e.Args, e)
	}
	if !r.good(&inv.Cluster.Version) || inv.Cluster.Version == "" {
		return
	}
	version := inv.Cluster.Version
	r.flagsOf(apiServerProgram, version, ownedAPIServerArgs, &inv.APIServer.Args, &inv.APIServer)
	r.flagsOf(controllerManagerProgram, version, ownedControllerManagerArgs, &inv.ControllerManager.Args, &inv.ControllerManager)
	r.flagsOf(schedulerProgram, version, ownedSchedulerArgs, &inv.Scheduler.Args, &inv.Scheduler)
	kubelets := []*Kubelet{&inv.Kubelet}
	for _, p := range r.allPools {
		kubelets = append(kubelets, &p.Kubelet)
	}
	for _, h := range r.hosts {
		kubelets = append(kubelets, &h.Own.Kubelet)
	}
	for _, k := range kubelets {
		r.flagsOf(kubeletProgram, version, ownedKubelet, &k.Args, k)
		r.gates(k.Settings["featureGates"], &k.Settings, k)
		r.laterSettings(version, k)
	}
	r.gates(inv.KubeProxy.Settings["featureGates"], &inv.KubeProxy.Settings, &inv.KubeProxy)
	for _, gate := range slices.Sorted(maps.Keys(inv.Cluster.FeatureGates)) {
		r.gate(gate, &inv.Cluster.FeatureGates, &inv.Cluster, gate)
	}
	r.mountedFiles()
}

// flagsOf checks each flag separately, so that one invalid flag does not hide errors in others.
func (r *rules) flagsOf(program, version string, table func() []owned, args *map[string]string, target any) {
	if len(*args) == 0 {
		return
	}
	list, rows := known(program, version), table()
	for _, flag := range slices.Sorted(maps.Keys(*args)) {
		if flag == gateList && program != etcdProgram {
			for _, gate := range strings.Split((*args)[flag], ",") {
				name, _, _ := strings.Cut(gate, "=")
				r.gate(strings.TrimSpace(name[strings.IndexByte(name, ':')+1:]), args, target, flag) // strip the optional component prefix, as in "kube:NAME"
			}
		}
		since, say := removal(program, flag, version)
		if slices.Contains(list, flag) || list == nil && say == "" {
			continue
		}
		at := r.subject(args, target, flag)
		diag := unknownFlag.at(at, "%s %s has no flag %s, and would not start with it.", program, MinorOf(version), quote(flag))
		if program == etcdProgram { // etcd gets its flags as environment variables and ignores unknown ones
			diag = idleFlag.at(at, "%s %s has no flag %s, and ignores it.", program, MinorOf(version), quote(flag))
		}
		near := spelling.Nearest(flag, list)
		i := slices.IndexFunc(rows, func(o owned) bool { return o.flag == near })
		switch {
		case since != "":
			diag.advise("It was removed in %s. %s", since, say)
		case say != "":
			diag.advise("It was removed. %s", say)
		case near != "" && i >= 0:
			diag.advise("%q is set by kinstall: %s. %s", near, rows[i].why, rows[i].instead)
		case near != "":
			diag.advise("Did you mean %q?", near)
		default:
			diag.advise("`%s --help` lists all flags.", program)
		}
		r.report(diag)
	}
}

// The method gates checks the featureGates field of a configuration file.
func (r *rules) gates(found any, settings *map[string]any, target any) {
	gates, _ := found.(map[string]any)
	for _, gate := range slices.Sorted(maps.Keys(gates)) {
		r.gate(gate, settings, target, "featureGates", gate)
	}
}

func (r *rules) gate(name string, ptr, target any, path ...any) {
	version := r.inv.Cluster.Version
	list := known(gateList, version)
	if list == nil || name == "" || slices.Contains(list, name) {
		return
	}
	diag := unknownGate.at(r.subject(ptr, target, path...), "Kubernetes %s has no feature gate %s. Components would not start with it.", MinorOf(version), quote(name))
	r.report(diag.suggest(name, list))
}

// laterSettings warns about settings that are newer than the kubelet, which logs a warning and
// ignores them. All other fields of KubeletConfiguration and KubeProxyConfiguration exist in every
// supported version.
func (r *rules) laterSettings(version string, k *Kubelet) {
	for setting, since := range map[string]string{"defaultPodSysctls": "1.37", "memoryReservationPolicy": "1.36", "tlsCurvePreferences": "1.36"} {
		if _, set := k.Settings[setting]; set && CompareVersions(MinorOf(version), since) < 0 {
			r.report(idleFlag.at(r.subject(&k.Settings, k, setting), "kubelet %s has no setting %s, and ignores it.", MinorOf(version), quote(setting)).advise("It requires Kubernetes %s or newer.", since))
		}
	}
}

// fileAttributes maps API server flags that name a file to the attribute that uploads the file.
func fileAttributes() map[string]string {
	return map[string]string{
		"admission-control-config-file":     "admission.config_file",
		"audit-policy-file":                 "audit.policy_file",
		"audit-webhook-config-file":         "audit.webhook_file",
		"authentication-config":             "authentication.config_file",
		"authorization-webhook-config-file": "a webhook block of the authorization block",
		"oidc-ca-file":                      "ca_file of an oidc block",
	}
}
