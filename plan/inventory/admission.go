package inventory

import (
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
)

// Admission is the `admission` block.
type Admission struct {
	// Enable and Disable name admission plugins to turn on or off, relative to the defaults.
	Enable, Disable []string
	// ConfigFile is the local path of an AdmissionConfiguration, or "".
	ConfigFile  string
	PodSecurity *PodSecurity // if nil, only the Pod Security labels of each namespace apply
}

// PodSecurity is the `pod_security` block. It sets the Pod Security Standards for namespaces
// without Pod Security labels. Each level is "privileged", "baseline" or "restricted".
type PodSecurity struct {
	Enforce, Audit, Warn string
	// ExemptNamespaces are exempt in addition to kube-system.
	ExemptNamespaces []string
}

func admissionBlock() *block {
	return &block{
		name: "admission",
		doc:  "Admission control in the API servers. NodeRestriction is always enabled, in addition to the default plugins of Kubernetes.",
		example: `admission {
  enable = ["AlwaysPullImages"]

  pod_security {
    enforce = "baseline"
  }
}`,
		attrs: []attr{
			{name: "enable", kind: list("plugin names", admissionPlugin, false),
				doc:     "Admission plugins to enable in addition to the defaults.",
				example: `["AlwaysPullImages"]`},
			{name: "disable", kind: list("plugin names", dispensablePlugin, false),
				doc:     "Default plugins to disable. You can't disable NodeRestriction, ServiceAccount or NamespaceLifecycle.",
				example: `["DefaultIngressClass"]`},
			{name: "config_file", kind: filePath(),
				doc:     "Local file with an AdmissionConfiguration (apiserver.config.k8s.io/v1). Embed the configuration of each plugin; references by path don't work.",
				example: `"admission.yaml"`},
		},
		blocks: []*block{podSecurityBlock()},
	}
}

func podSecurityBlock() *block {
	standard := choice("privileged", "baseline", "restricted")
	return &block{
		name: "pod_security",
		doc:  "Default Pod Security Standards for namespaces that have no Pod Security labels. kube-system is exempt, because cluster components need access to the host.",
		attrs: []attr{
			{name: "enforce", kind: standard, fallback: `"baseline"`,
				doc: "Pods that violate this level are rejected."},
			{name: "audit", kind: standard, fallback: `"restricted"`,
				doc: "Pods that violate this level are marked in the audit log."},
			{name: "warn", kind: standard, fallback: `"restricted"`,
				doc: "Users who create a pod that violates this level get a warning."},
			{name: "exempt_namespaces", kind: list("namespaces", dnsLabel, false),
				doc:     "Additional namespaces that are exempt.",
				example: `["storage"]`},
		},
	}
}

// The method admission checks that API servers know the admission plugins, and that none is both
// enabled and disabled.
func (r *rules) admission() {
	a := &r.inv.Admission
	if !r.good(&a.Enable, &a.Disable, &r.inv.Cluster.Version) {
		return
	}
	enabled, disabled := r.pluginList(enablePlugins, &a.Enable), r.pluginList(disablePlugins, &a.Disable)
	r.knownPlugins(enabled, admissionPlugin)
	r.knownPlugins(disabled, dispensablePlugin)
	for i, name := range disabled.names {
		if slices.Contains(enabled.names, name) {
			r.report(conflictingAttributes.at(disabled.at(i), "The admission plugin %s is both enabled and disabled. The API server rejects this.", name).advise("Keep one of them."))
		}
		if name == "PodSecurity" && a.PodSecurity != nil {
			r.report(conflictingAttributes.at(disabled.at(i), "The plugin PodSecurity is disabled, but the pod_security block needs it.").advise("Keep one of them."))
		}
	}
}

// pluginList is a list of admission plugins with their source ranges.
type pluginList struct {
	names []string
	at    func(i int) *hcl.Range // range of names[i]
}

// The API server flags that list plugins. In api_server.args they override the admission block.
const (
	enablePlugins  = "enable-admission-plugins"
	disablePlugins = "disable-admission-plugins"
)

// pluginList returns the plugins that the given flag lists in api_server.args. If that flag is not
// set, it returns the given list from the admission block.
func (r *rules) pluginList(flag string, block *[]string) pluginList {
	args := &r.inv.APIServer.Args
	if value, ok := (*args)[flag]; ok {
		return pluginList{
			slices.DeleteFunc(strings.Split(value, ","), func(s string) bool { return s == "" }),
			func(int) *hcl.Range { return r.subject(args, &r.inv.APIServer, flag) },
		}
	}
	return pluginList{*block, func(i int) *hcl.Range { return r.subject(block, &r.inv.Admission, i) }}
}

// knownPlugins reports an error for each listed plugin that does not exist in the inventory's
// Kubernetes version, or that fails the given validator.
func (r *rules) knownPlugins(list pluginList, allowed grammar) {
	known, minor := admissionPlugins(), MinorOf(r.inv.Cluster.Version)
	removed := func(name string) bool {
		return removedPlugins[name] != "" && CompareVersions(minor, removedPlugins[name]) >= 0
	}
	var names []string
	for name, since := range known {
		if CompareVersions(minor, since) >= 0 && !removed(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for i, name := range list.names {
		since, later := known[name]
		switch f := allowed(name); {
		case f != nil: // the name comes from a flag, because the decoder has already validated the names in the block
			r.report(f.at(list.at(i)))
		case slices.Contains(names, name):
		case removed(name):
			r.report(unknownChoice.at(list.at(i), "The admission plugin %s was removed in Kubernetes %s. The API server would not start.", name, removedPlugins[name]).advise("Leave it out."))
		case CompareVersions(minor, releases()[0].minor) > 0: // accept the name, because kinstall has no plugin list for this newer version
		case later:
			r.report(unknownChoice.at(list.at(i), "The admission plugin %s requires Kubernetes %s or newer.", name, since).advise("Remove it until you upgrade."))
		default:
			diag := unknownChoice.at(list.at(i), "There is no admission plugin %s. The API server would not start.", quote(name)).advise("`kube-apiserver --help` lists them.").suggest(name, names)
			if name == "PodSecurityPolicy" {
				diag.advise("It was removed in 1.25. Use Pod Security Standards instead: admission { pod_security { enforce = \"baseline\" } }.")
			}
			r.report(diag)
		}
	}
}

// removedPlugins maps each removed admission plugin to the Kubernetes version that removed it.
var removedPlugins = map[string]string{"JobValidation": "1.37", "PodGroupWorkloadExists": "1.37"}

// admissionPlugins maps each built-in plugin to the minor version that added it, or to "" if all
// supported versions have it. The list comes from `kube-apiserver --help`. The API server exits if
// it is given any other name.
func admissionPlugins() map[string]string {
	return map[string]string{
		"AlwaysAdmit": "", "AlwaysDeny": "", "AlwaysPullImages": "",
		"CertificateApproval": "", "CertificateSigning": "", "CertificateSubjectRestriction": "", "ClusterTrustBundleAttest": "",
		"DefaultIngressClass": "", "DefaultStorageClass": "", "DefaultTolerationSeconds": "", "DenyServiceExternalIPs": "",
		"EventRateLimit": "", "ExtendedResourceToleration": "",
		"ImagePolicyWebhook":               "",
		"JobValidation":                    "1.36",
		"LimitPodHardAntiAffinityTopology": "", "LimitRanger": "",
		"MutatingAdmissionPolicy": "", "MutatingAdmissionWebhook": "",
		"NamespaceAutoProvision": "", "NamespaceExists": "", "NamespaceLifecycle": "",
		"NodeDeclaredFeatureValidator": "1.35", "NodeRestriction": "",
		"OwnerReferencesPermissionEnforcement": "",
		"PersistentVolumeClaimResize":          "",
		"PodGroupProtection":                   "1.36", "PodGroupWorkloadExists": "1.36", "PodNodeSelector": "", "PodResizeValidator": "1.36",
		"PodSecurity": "", "PodTolerationRestriction": "", "PodTopologyLabels": "", "Priority": "",
		"ResourceQuota": "", "RuntimeClass": "",
		"ServiceAccount": "", "StorageObjectInUseProtection": "",
		"TaintNodesByCondition":     "",
		"ValidatingAdmissionPolicy": "", "ValidatingAdmissionWebhook": "",
	}
}

var pluginForm = regexp.MustCompile(`^[A-Z][A-Za-z0-9]{0,62}$`)

func admissionPlugin(s string) *problem {
	if !pluginForm.MatchString(s) {
		return problemf(invalidText, "%s is not the name of an admission plugin.", quote(s)).advise("Write it like \"AlwaysPullImages\".")
	}
	if s == "AlwaysAdmit" {
		return problemf(unknownChoice, "AlwaysAdmit has no effect: it admits every request that no other plugin rejects.").advise("Leave it out.")
	}
	return nil
}

// dispensablePlugin accepts the plugins that may be disabled.
func dispensablePlugin(s string) *problem {
	if f := admissionPlugin(s); f != nil {
		return f
	}
	if slices.Contains([]string{"NodeRestriction", "ServiceAccount", "NamespaceLifecycle"}, s) {
		return problemf(unknownChoice, "%s can't be disabled. The cluster needs it to isolate nodes and pods.", s).advise("Leave it out.")
	}
	return nil
}
