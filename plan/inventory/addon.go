package inventory

import (
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
)

// Addon is an `addon "NAME"` block: objects of the user's own on the cluster.
type Addon struct {
	Name      string
	Manifests []string // absolute paths of the operator's machine, and URLs: see ParseRemote
	Chart     string   // a Helm chart, likewise; "" for none
	Namespace string   // of what the chart leaves without one; "" is default
	Values    map[string]any
	// ValuesFiles are like a chart's values.yaml; later ones win, and Values over all.
	ValuesFiles []string
	Images      []string // that kinstall brings to nodes
	After       []string // add-ons whose pods must be ready before

	Block hcl.Range // where it stands
}

func addonBlock() *block {
	return &block{
		name:   "addon",
		doc:    "What you want on the cluster beside Kubernetes itself: objects from your own manifests or a Helm chart, with the same diff as all else. See [Add-ons](../guides/addons.md).",
		many:   true,
		unique: true,
		label: &label{name: "NAME", doc: "What plans call it.",
			kind: text("name", dnsLabel)},
		field: "Addons",
		example: `addon "metrics" {
  manifests = ["addons/metrics-server.yaml"]
}`,
		attrs: []attr{
			{name: "manifests", kind: listOf("paths and URLs", false, env.manifestSource),
				doc:     "Files with objects in YAML or JSON, folders of such files, kustomizations, or `https://HOST/PATH@sha256:HEX`. They are applied in this order; namespaces and definitions of kinds come first.",
				example: `["addons/metrics-server.yaml"]`},
			{name: "chart", kind: written("path or URL", env.chartSource),
				doc:     "A Helm chart: the `.tgz` that `helm pull` downloads, a folder, `https://HOST/PATH@sha256:HEX` or `oci://REGISTRY/CHART:VERSION@sha256:HEX`. The release is called as the add-on.",
				example: `"addons/ingress-nginx-4.13.0.tgz"`},
			{name: "namespace", kind: text("name", dnsLabel), computed: "`default`",
				doc:     "The chart's namespace, which comes with it.",
				example: `"ingress"`},
			{name: "values", kind: settings("values", anySettings),
				doc:     "Values for the chart, as in a `values.yaml`. They win over those of `values_files`.",
				example: `{ controller = { kind = "DaemonSet" } }`},
			{name: "values_files", kind: pathList(),
				doc:     "Files of values for the chart, as `helm install -f` takes them; later ones win.",
				example: `["addons/ingress-values.yaml"]`},
			{name: "images", kind: list("images", taggedImage, false),
				doc:     "Images of its pods that kinstall brings to all nodes, so that these need no registry. `kinstall bundle` has them, too.",
				example: `["registry.k8s.io/metrics-server/metrics-server:v0.8.0"]`},
			{name: "after", kind: list("names of add-ons", dnsLabel, false),
				doc:     "Add-ons above this one whose pods must be ready before it is applied: one that defines its kinds, or checks its objects.",
				example: `["cert-manager"]`},
		},
	}
}

// addons finds those that wait for one which does not come before them, so that none waits
// for itself.
func (r *rules) addons() {
	var above []string
	for _, a := range r.inv.Addons {
		if !r.good(&a.Name) {
			return // it may be meant
		}
		if r.rolesKnown() && r.standalone() {
			r.report(addonWithoutCluster.at(r.subject(&a.Name, a), "No host is a node of Kubernetes, and %q is an add-on.", a.Name))
		}
		switch {
		case !r.good(&a.Manifests, &a.Chart):
		case a.Chart == "" && len(a.Manifests) == 0:
			r.report(missingAttribute.at(r.subject(&a.Name, a), "The add-on %q has neither manifests nor a chart.", a.Name).
				advise("Name files with objects, like manifests = [\"addons/%s.yaml\"], or a Helm chart.", a.Name))
		case a.Chart == "" && (a.Namespace != "" || len(a.Values)+len(a.ValuesFiles) > 0):
			r.report(missingAttribute.at(r.subject(&a.Name, a), "The add-on %q has a namespace or values for a chart, and no chart.", a.Name).
				advise("Name the chart. Manifests say the namespace themselves."))
		}
		for i, name := range a.After {
			if r.good(&a.After) && !slices.Contains(above, name) {
				diag := unknownAddon.at(r.subject(&a.After, a, i), "There is no add-on %q above this one.", name)
				if len(above) > 0 {
					diag.advise("Above it are: %s.", strings.Join(above, ", "))
				}
				r.report(diag)
			}
		}
		above = append(above, a.Name)
	}
}

// taggedImage is one that pods can find by its name when it was imported: an archive does
// not keep the digest that it has in its registry.
func taggedImage(s string) *problem {
	if problem := imageReference(s); problem != nil {
		return problem
	}
	if _, tag, _ := strings.Cut(s[strings.LastIndexByte(s, '/'):], ":"); tag == "" || strings.Contains(s, "@") {
		return problemf(invalidText, "%s names no version by a tag.", quote(s)).advise("Write it as the manifest does, like \"ghcr.io/example/app:1.2\"; one with a digest can only come from its registry.")
	}
	return nil
}
