package access

import (
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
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

// AdmissionBlock returns the schema of Admission.
func AdmissionBlock() *schema.Block {
	return &schema.Block{
		Name: "admission",
		Doc:  "Admission control in the API servers. NodeRestriction is always enabled, in addition to the default plugins of Kubernetes.",
		Example: `admission {
  enable = ["AlwaysPullImages"]

  pod_security {
    enforce = "baseline"
  }
}`,
		Attrs: []schema.Attr{
			{Name: "enable", Kind: schema.List("plugin names", admissionPlugin, false),
				Doc:     "Admission plugins to enable in addition to the defaults.",
				Example: `["AlwaysPullImages"]`},
			{Name: "disable", Kind: schema.List("plugin names", dispensablePlugin, false),
				Doc:     "Default plugins to disable. You can't disable NodeRestriction, ServiceAccount or NamespaceLifecycle.",
				Example: `["DefaultIngressClass"]`},
			{Name: "config_file", Kind: schema.FilePath(),
				Doc:     "Local file with an AdmissionConfiguration (apiserver.config.k8s.io/v1). Embed the configuration of each plugin; references by path don't work.",
				Example: `"admission.yaml"`},
		},
		Blocks: []*schema.Block{podSecurityBlock()},
	}
}

func podSecurityBlock() *schema.Block {
	standard := schema.Choice("privileged", "baseline", "restricted")
	return &schema.Block{
		Name: "pod_security",
		Doc:  "Default Pod Security Standards for namespaces that have no Pod Security labels. kube-system is exempt, because cluster components need access to the host.",
		Attrs: []schema.Attr{
			{Name: "enforce", Kind: standard, Fallback: `"baseline"`,
				Doc: "Pods that violate this level are rejected."},
			{Name: "audit", Kind: standard, Fallback: `"restricted"`,
				Doc: "Pods that violate this level are marked in the audit log."},
			{Name: "warn", Kind: standard, Fallback: `"restricted"`,
				Doc: "Users who create a pod that violates this level get a warning."},
			{Name: "exempt_namespaces", Kind: schema.List("namespaces", schema.DNSLabel, false),
				Doc:     "Additional namespaces that are exempt.",
				Example: `["storage"]`},
		},
	}
}

// Admission checks that API servers know the admission plugins, and that none is both
// enabled and disabled.
func (r *Rules) Admission(a *Admission) {
	if !r.Good(&a.Enable, &a.Disable, r.Version) {
		return
	}
	enabled, disabled := r.pluginList(enablePlugins, &a.Enable), r.pluginList(disablePlugins, &a.Disable)
	r.knownPlugins(enabled, admissionPlugin)
	r.knownPlugins(disabled, dispensablePlugin)
	for i, name := range disabled.names {
		if slices.Contains(enabled.names, name) {
			r.Report(problem.ConflictingAttributes.At(disabled.at(i), "The admission plugin %s is both enabled and disabled. The API server rejects this.", name).Advise("Keep one of them."))
		}
		if name == "PodSecurity" && a.PodSecurity != nil {
			r.Report(problem.ConflictingAttributes.At(disabled.at(i), "The plugin PodSecurity is disabled, but the pod_security block needs it.").Advise("Keep one of them."))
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
func (r *Rules) pluginList(flag string, block *[]string) pluginList {
	args := r.Args
	if value, ok := (*args)[flag]; ok {
		return pluginList{
			slices.DeleteFunc(strings.Split(value, ","), func(s string) bool { return s == "" }),
			func(int) *hcl.Range { return r.Subject(args, nil, flag) },
		}
	}
	return pluginList{*block, func(i int) *hcl.Range { return r.Subject(block, nil, i) }}
}

// knownPlugins reports an error for each listed plugin that does not exist in the inventory's
// Kubernetes version, or that fails the given validator.
func (r *Rules) knownPlugins(list pluginList, allowed schema.Grammar) {
	known, minor := admissionPlugins(), upstream.MinorOf(*r.Version)
	removed := func(name string) bool {
		return removedPlugins[name] != "" && upstream.CompareVersions(minor, removedPlugins[name]) >= 0
	}
	var names []string
	for name, since := range known {
		if upstream.CompareVersions(minor, since) >= 0 && !removed(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for i, name := range list.names {
		since, later := known[name]
		switch f := allowed(name); {
		case f != nil: // the name comes from a flag, because the decoder has already validated the names in the block
			r.Report(f.At(list.at(i)))
		case slices.Contains(names, name):
		case removed(name):
			r.Report(problem.UnknownChoice.At(list.at(i), "The admission plugin %s was removed in Kubernetes %s. The API server would not start.", name, removedPlugins[name]).Advise("Leave it out."))
		case upstream.CompareVersions(minor, upstream.Releases()[0].Minor) > 0: // accept the name, because kinstall has no plugin list for this newer version
		case later:
			r.Report(problem.UnknownChoice.At(list.at(i), "The admission plugin %s requires Kubernetes %s or newer.", name, since).Advise("Remove it until you upgrade."))
		default:
			diag := problem.UnknownChoice.At(list.at(i), "There is no admission plugin %s. The API server would not start.", problem.Quote(name)).Advise("`kube-apiserver --help` lists them.").Suggest(name, names)
			if name == "PodSecurityPolicy" {
				diag.Advise("It was removed in 1.25. Use Pod Security Standards instead: admission { pod_security { enforce = \"baseline\" } }.")
			}
			r.Report(diag)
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

func admissionPlugin(s string) *problem.Problem {
	if !pluginForm.MatchString(s) {
		return problem.InvalidText.New("%s is not the name of an admission plugin.", problem.Quote(s)).Advise("Write it like \"AlwaysPullImages\".")
	}
	if s == "AlwaysAdmit" {
		return problem.UnknownChoice.New("AlwaysAdmit has no effect: it admits every request that no other plugin rejects.").Advise("Leave it out.")
	}
	return nil
}

// dispensablePlugin accepts the plugins that may be disabled.
func dispensablePlugin(s string) *problem.Problem {
	if f := admissionPlugin(s); f != nil {
		return f
	}
	if slices.Contains([]string{"NodeRestriction", "ServiceAccount", "NamespaceLifecycle"}, s) {
		return problem.UnknownChoice.New("%s can't be disabled. The cluster needs it to isolate nodes and pods.", s).Advise("Leave it out.")
	}
	return nil
}
