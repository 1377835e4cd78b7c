package inventory

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// referencePages lists the reference pages and the blocks that each page describes. The last page
// also has the index, with an anchor for each block.
var referencePages = []struct {
	file, title string
	blocks      []string
}{
	{"inventory-hosts.md", "Hosts", []string{"host", "pool", "ssh", "preparation", "rollout"}},
	{"inventory-cluster.md", "Cluster and components", []string{"cluster", "etcd", "backup", "api_server", "controller_manager", "scheduler", "kubelet", "kube_proxy", "metrics", "artifacts"}},
	{"inventory-network.md", "Networks, load balancers and runtimes", []string{"network", "load_balancer", "dns", "runtime"}},
	{"inventory-security.md", "Security", []string{"pki", "authentication", "authorization", "audit", "admission", "encryption"}},
	{"inventory-addons.md", "Add-ons and custom steps", []string{"addon", "removed", "step"}},
	{mainPage, "Variables and locals", []string{"variable", "locals"}},
}

const (
	mainPage     = "inventory.md"
	messagesPage = "inventory-messages.md"
)

// reference generates the inventory reference from the schema, keyed by file name.
func reference() map[string][]byte {
	blocks := map[string]*schema.Block{}
	for _, b := range topLevel().Blocks {
		blocks[b.Name] = b
	}
	var index bytes.Buffer
	index.WriteString(referenceHead + "## Blocks\n")
	pages := map[string][]byte{}
	for _, page := range referencePages {
		var out bytes.Buffer
		if page.file != mainPage {
			fmt.Fprintf(&out, "# Inventory: %s\n\n%sAll blocks: [Inventory reference](%s#blocks).\n\n", page.title, referenceMark, mainPage)
		}
		fmt.Fprintf(&index, "\n%s:\n\n", page.title)
		for _, name := range page.blocks {
			b := blocks[name]
			anchor := fmt.Sprintf("<a id=%q></a>", name)
			if page.file == mainPage {
				anchor = "" // the heading already has this anchor
			}
			fmt.Fprintf(&index, "- %s[`%s`](%s#%s): %s\n", anchor, b.Form(), page.file, name, firstSentence(b.Doc))
			referBlock(&out, b, 2, "")
		}
		pages[page.file] = out.Bytes()
	}
	index.WriteByte('\n')
	index.Write(pages[mainPage])
	referExpressions(&index)
	referVersions(&index)
	fmt.Fprintf(&index, "## Changes\n\nThe column \"can change\" says whether an attribute can change after installation. See [immutable and disruptive settings](%s).\n\n", changesPage)
	pages[changesPage] = referChanges()
	fmt.Fprintf(&index, "## Messages\n\nSee [validation errors and warnings](%s).\n", messagesPage)
	pages[mainPage] = index.Bytes()
	pages[messagesPage] = referMessages()
	return pages
}

// pageOf returns the page that describes a block.
func pageOf(name string) string {
	for _, page := range referencePages {
		if slices.Contains(page.blocks, name) {
			return page.file
		}
	}
	return ""
}

const referenceMark = "<!-- Written by the tests of plan/inventory (go test ./plan/inventory -update); don't edit. -->\n\n"

const referenceHead = "# Inventory reference\n\n" + referenceMark + `An inventory is an HCL file, which [other files](../guides/teams.md#several-clusters) may extend. ` + "`kinstall init`" + ` writes a starter file. ` + "`kinstall validate`" + ` checks the file without
connecting to any host, and ` + "`kinstall validate -resolved`" + ` shows it with every default filled in. Examples are in
[inventories](../../inventories).

Blocks can be in any order. Local paths can be absolute, be relative to the inventory, or begin with ` + "`~/`" + `.
Durations are written like ` + "`\"10s\"`, `\"5m\"`, `\"8760h\"`" + `. An attribute set to ` + "`null`" + ` counts as not set.

Next to ` + "`NAME.hcl`" + `, ` + "`kinstall apply`" + ` writes the lock file ` + "`NAME.lock.hcl`" + `. It records the nodes' pod subnets and the digests of
artifacts. Commit it to version control.

`

func firstSentence(s string) string {
	if i := strings.Index(s, ". "); i >= 0 {
		return s[:i+1]
	}
	return s
}

func referBlock(out *bytes.Buffer, b *schema.Block, level int, outer string) {
	fmt.Fprintf(out, "%s %s%s\n\n%s", strings.Repeat("#", level), outer, b.Name, b.Doc)
	switch {
	case b.Required:
		out.WriteString(" Required.")
	case b.Many:
	default:
		out.WriteString(" Optional.")
	}
	if b.Many {
		out.WriteString(" You can repeat this block.")
	}
	out.WriteString("\n\n")
	if b.Overrides != nil {
		fmt.Fprintf(out, "Accepts %s, as in the top-level [`%s`](%s#%[2]s) block.\n\n", narrowedNames(b), b.Name, pageOf(b.Name))
		return
	}
	path := strings.Split(outer+b.Name, " › ")
	if b.Label != nil {
		fmt.Fprintf(out, "`%s`: %s Can change: %s.\n\n", b.Form(), b.Label.Doc, changeText(settingOf(path, b.Label.Name)))
	}
	if b.Example != "" {
		fmt.Fprintf(out, "```hcl\n%s\n```\n\n", b.Example)
	}
	if len(b.Attrs) > 0 {
		out.WriteString("| attribute | type | default | can change | description |\n|---|---|---|---|---|\n")
		for _, a := range b.Attrs {
			if a.Refusal != nil {
				continue
			}
			fmt.Fprintf(out, "| `%s` | %s | %s | %s | %s Example: `%s` |\n", a.Name, cell(a.Kind.Name), cell(defaultText(a)), changeText(settingOf(path, a.Name)), cell(onlyFor(b, a)+a.Doc), strings.ReplaceAll(a.Shown(), "|", `\|`))
		}
		out.WriteByte('\n')
	}
	for _, n := range b.Blocks {
		referBlock(out, n, min(level+1, 6), outer+b.Name+" › ")
	}
}

// narrowedNames lists the attributes and blocks that a pool or host can override.
func narrowedNames(b *schema.Block) string {
	var attrs, blocks []string
	for _, a := range b.Attrs {
		if a.Refusal == nil {
			attrs = append(attrs, "`"+a.Name+"`")
		}
	}
	for _, n := range b.Blocks {
		blocks = append(blocks, "`"+n.Name+"`")
	}
	names := strings.Join(attrs, ", ")
	if len(blocks) > 0 {
		names += " and the blocks " + strings.Join(blocks, ", ")
	}
	return names
}

// onlyFor returns a sentence that lists the block labels for which an attribute is valid. It
// returns "" if the attribute is valid for all labels.
func onlyFor(b *schema.Block, a schema.Attr) string {
	var labels []string
	for _, label := range a.Labels {
		labels = append(labels, fmt.Sprintf("`%s %q`", b.Name, label))
	}
	if len(labels) == 0 {
		return ""
	}
	return "Only for " + strings.Join(labels, ", ") + ". "
}

func cell(s string) string { return strings.ReplaceAll(s, "|", `\|`) }

func defaultText(a schema.Attr) string {
	switch {
	case a.Required && a.Kubernetes:
		return "**required** with Kubernetes"
	case a.Required:
		return "**required**"
	case a.Fallback != "":
		return "`" + a.Fallback + "`"
	case a.Computed != "":
		return a.Computed
	case a.Kind.Name == schema.Boolean().Name:
		return "`false`"
	}
	return "none"
}

func referExpressions(out *bytes.Buffer) {
	out.WriteString("## Expressions\n\nAn attribute's value can be an HCL expression: `var.NAME`, `local.NAME`, `\"text ${var.NAME}\"`, conditions, `for` expressions and calls of these functions. Expressions can't refer to other blocks.\n\n| function | example | result |\n|---|---|---|\n")
	for _, c := range (&schema.Decoder{}).Callables() {
		fmt.Fprintf(out, "| `%s` | `%s` | %s |\n", c.Name, c.Use, c.Doc)
	}
	out.WriteByte('\n')
}

func referVersions(out *bytes.Buffer) {
	out.WriteString("## Versions\n\n| Kubernetes | end of life | default etcd | supported etcd | default containerd | oldest containerd | default pause |\n|---|---|---|---|---|---|---|\n")
	for _, r := range upstream.Releases() {
		fmt.Fprintf(out, "| %s | %s | %s | %s to %s | %s | %s | %s |\n", r.Minor, r.EndOfLife, r.Etcd, r.EtcdMin, r.EtcdMax, r.Containerd, r.ContainerdMin, r.Pause)
	}
	out.WriteString("\nThe next minor version gets the defaults of the first row. kinstall warns about that version, about pre-releases such as `1.38.0-rc.0`, and about versions past their end of life.\n" +
		"\nIf the lock file lists another minor version of containerd, or a newer one of etcd, the cluster keeps it as long as Kubernetes supports it. A cluster without Kubernetes gets the defaults of the first row, and then keeps its minor versions of etcd and containerd.")
	fmt.Fprintf(out, " If the lock file lists cri-dockerd %s, the default is %s.\n", MinorOf(upstream.PreviousCRIDockerd), upstream.PreviousCRIDockerd)
	fmt.Fprintf(out, "\nDefaults for all Kubernetes versions: runc %s, cri-dockerd %s, CNI plugins %s, CoreDNS %s, flannel %s, kube-router %s.\n\n",
		upstream.DefaultRunc, upstream.DefaultCRIDockerd, upstream.DefaultCNI, upstream.DefaultCoreDNS, upstream.DefaultFlannel, upstream.DefaultKubeRouter)
}

func referMessages() []byte {
	var out bytes.Buffer
	out.WriteString("# Inventory: validation errors and warnings\n\n" + referenceMark + "kinstall reports all problems at once, each with its file, line and a hint. The first column is the `summary` field of the JSON output. Syntax errors come from the HCL parser and are not listed here.\n\n| message | meaning | what to do |\n|---|---|---|\n")
	for _, e := range problem.Classes {
		summary := e.Summary
		if e.Severity == hcl.DiagWarning {
			summary += " (warning)"
		}
		fmt.Fprintf(&out, "| %s | %s | %s |\n", cell(summary), cell(e.Meaning), cell(e.Hint))
	}
	return out.Bytes()
}
