package inventory

import (
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
)

// Addon is an `addon "NAME"` block: manifests, a Helm release, or both.
type Addon struct {
	Name      string
	Manifests []string // absolute local paths, and URLs: see ParseRemote
	Chart     string   // a Helm chart's local path or URL; "" for none
	Namespace string   // the release's namespace; "" means "default"
	Values    map[string]any
	// ValuesFiles have the format of a chart's values.yaml. Later files take precedence, and Values
	// overrides all of them.
	ValuesFiles []string
	Images      []string      // images that kinstall imports on the nodes
	After       []string      // other add-ons whose pods must be ready before this one is applied
	Timeout     time.Duration // applies to each of the add-on's steps and waits
	InstallOnce bool          // kinstall leaves the add-on alone after its first successful installation
	// IgnoreChanges maps KIND or KIND/NAME to field paths. See IgnoredFields.
	IgnoreChanges map[string][]string

	Block hcl.Range // position of the addon block in the inventory, for error messages
}

// RemovedAddon is a `removed "NAME"` block: kinstall forgets that add-on, and deletes nothing.
type RemovedAddon struct{ Name string }

func removedBlock() *block {
	return &block{
		name:    "removed",
		doc:     "Replaces an `addon` block. kinstall forgets the add-on, and leaves its objects and its Helm history in the cluster. See [GitOps with Flux or Argo CD](../guides/gitops.md).",
		many:    true,
		unique:  true,
		label:   &label{name: "NAME", doc: "The add-on's name.", kind: text("name", dnsLabel)},
		field:   "RemovedAddons",
		example: `removed "ingress" {}`,
	}
}

func addonBlock() *block {
	return &block{
		name:   "addon",
		doc:    "Objects from your own manifests, a Helm release, or both. Plans show their changes as a diff. See [Add-ons](../guides/addons.md).",
		many:   true,
		unique: true,
		label: &label{name: "NAME", doc: "The add-on's name in plans, and the name of its Helm release.",
			kind: text("name", dnsLabel)},
		field: "Addons",
		example: `addon "metrics" {
  manifests = ["addons/metrics-server.yaml"]
}`,
		attrs: []attr{
			{name: "manifests", kind: listOf("paths and URLs", false, env.manifestSource),
				doc:     "Files with objects in YAML or JSON, folders of such files, kustomizations, or `https://HOST/PATH@sha256:HEX`. kinstall applies Namespaces and CRDs first, and then the other objects in the listed order.",
				example: `["addons/metrics-server.yaml"]`},
			{name: "chart", kind: written("path or URL", env.chartSource),
				doc:     "A Helm chart: the `.tgz` that `helm pull` downloads, a folder, `https://HOST/PATH@sha256:HEX` or `oci://REGISTRY/CHART:VERSION@sha256:HEX`.",
				example: `"addons/ingress-nginx-4.13.0.tgz"`},
			{name: "namespace", kind: text("name", dnsLabel), computed: "`default`",
				doc:     "The release's namespace. It is created if it does not exist.",
				example: `"ingress"`},
			{name: "values", kind: chartValues(),
				doc:     "Values for the chart, as in a `values.yaml`. They override those of `values_files`. `null` deletes a default value of the chart.",
				example: `{ controller = { kind = "DaemonSet" } }`},
			{name: "values_files", kind: pathList(),
				doc:     "Values files for the chart, as with `helm install -f`. Later files override earlier ones.",
				example: `["addons/ingress-values.yaml"]`},
			{name: "images", kind: list("images", taggedImage, false),
				doc:     "Images that kinstall imports on all nodes, so that the nodes need no registry. `kinstall bundle` includes them.",
				example: `["registry.k8s.io/metrics-server/metrics-server:v0.8.0"]`},
			{name: "after", kind: list("names of add-ons", dnsLabel, false),
				doc:     "Other add-ons whose pods must be ready before this add-on is applied, for example because they provide CRDs or webhooks. They must be defined earlier in the inventory.",
				example: `["cert-manager"]`},
			{name: "timeout", kind: duration(time.Second), fallback: `"5m"`,
				doc:     "How long apply waits for the add-on's CRDs, hooks, pods or finalizers. If you set a shorter `-step-timeout`, that limit applies instead.",
				example: `"15m"`},
			{name: "install_once", kind: boolean(),
				doc:     "Install the add-on if it is missing, and then leave it alone. It causes no drift, and removing its block deletes nothing.",
				example: `true`},
			{name: "ignore_changes", kind: ignoredFields(),
				doc:     "Fields that a controller owns, by `KIND` or `KIND/NAME`. kinstall sets them only when it creates the object. See [Fields that a controller owns](../guides/addons.md#fields-that-a-controller-owns).",
				example: `{ "Deployment/web" = ["spec.replicas"] }`},
		},
	}
}

// The method addons validates the addon blocks. The attribute `after` may name only add-ons that
// are declared earlier in the file, so add-ons can't wait for each other in a cycle.
func (r *rules) addons() {
	var above []string
	for _, a := range r.inv.Addons {
		if !r.good(&a.Name) {
			return // an `after` list may name this add-on, so further checks could report false errors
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
	for _, removed := range r.inv.RemovedAddons {
		if r.good(&removed.Name) && slices.Contains(above, removed.Name) {
			r.report(removedAddonDefined.at(r.subject(&removed.Name, removed), "The add-on %q has both an addon block and a removed block.", removed.Name))
		}
	}
}

// taggedImage accepts only image references with a tag. An imported archive does not keep the
// image's registry digest, so pods could not find the image by digest.
func taggedImage(s string) *problem {
	if problem := imageReference(s); problem != nil {
		return problem
	}
	if _, tag, _ := strings.Cut(s[strings.LastIndexByte(s, '/'):], ":"); tag == "" || strings.Contains(s, "@") {
		return problemf(invalidText, "%s names no version by a tag.", quote(s)).advise("Write it as the manifest does, like \"ghcr.io/example/app:1.2\"; one with a digest can only come from its registry.")
	}
	return nil
}
