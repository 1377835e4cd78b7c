package render_test

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
)

func page(t *testing.T, doc render.Document) string {
	t.Helper()
	return rendered(t, func(w io.Writer) error { return render.HTML(w, doc, render.Options{}) })
}

// Every plan's HTML page is deterministic, contains no secret, and references no external resource.
func TestHTML(t *testing.T) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			d := c.delta(t)
			text := page(t, render.NewDocument(d))
			if text != page(t, kept(t, d)) {
				t.Error("a document that was kept as JSON gives another page")
			}
			if strings.Contains(text, secret) {
				t.Error("a secret is on the page")
			}
			for _, found := range regexp.MustCompile(`(?i)(src|href|action|url)\s*[=(]\s*["']?[^#"' ]*`).FindAllString(text[:strings.Index(text, "<script")], -1) {
				if !strings.HasPrefix(found, `href="data:,`) && found != `href="` {
					t.Errorf("something to fetch: %q", found)
				}
			}
			if !strings.Contains(text, "default-src 'none'") {
				t.Error("no policy")
			}
		})
	}
}

// Without JavaScript, the page still shows problems and risks.
func TestHTMLWithoutScripts(t *testing.T) {
	for text, want := range map[string]string{
		page(t, kept(t, rollOut(t))):  "<li>restarts: kubelet.service on shaolin wudang huashan</li>",
		page(t, kept(t, problems(t))): "<li>host emei (10.27.52.72): port 2379, which etcd needs, is taken by consul [port-taken] (stop that program, or choose another host)</li>",
		page(t, hostileDocument(t)):   "&lt;/script&gt;&lt;img src=x",
	} {
		_, inside, _ := strings.Cut(text, "<noscript>")
		if inside, _, _ = strings.Cut(inside, "</noscript>"); !strings.Contains(inside, want) {
			t.Errorf("%s is not in\n%s", want, inside)
		}
	}
}

// Text from hosts or from an edited document cannot close the script element.
func TestHTMLIsInert(t *testing.T) {
	text := page(t, hostileDocument(t))
	for what, want := range map[string]int{"<script": 2, "</script": 2, "<!--": 0, "<img": 0} {
		if got := strings.Count(strings.ToLower(text), what); got != want {
			t.Errorf("%q occurs %d times, want %d", what, got, want)
		}
	}
	data := regexp.MustCompile(`(?s)<script type="application/json" id="data">(.*?)</script>`).FindStringSubmatch(text)
	if data == nil {
		t.Fatal("no data")
	}
	var got struct {
		Changes []struct{ N string }
	}
	if err := json.Unmarshal([]byte(data[1]), &got); err != nil || got.Changes[0].N != hostileText {
		t.Errorf("%q, %v", got.Changes[0].N, err)
	}
}

const hostileText = `</script><img src=x onerror="document.title='owned'"><!--<script>'"&{{.}}`

// hostileDocument returns a document with hostileText in every field.
func hostileDocument(t *testing.T) render.Document {
	t.Helper()
	doc := kept(t, rollOut(t))
	h := hostileText
	doc.Cluster = render.Cluster{Name: h, Version: h, Endpoint: h, EndpointAddress: h, Error: h, Hint: h,
		Balancer: &render.Balancer{Kind: h, Hosts: []string{h}, VirtualAddress: h}, Network: &render.Network{Kind: h, Reached: h, PodCIDR: h}}
	doc.Hosts = append(doc.Hosts, render.Host{Name: h, Address: h, Status: h, Error: h, Hint: h, Roles: []string{"master", h}, Leaves: true})
	doc.History = &render.History{LastApply: render.Apply{By: h, Inventory: h}, Undoes: []render.Undo{{Setting: h, Applied: h, Planned: h, Apply: render.Apply{By: h}}}}
	doc.Risks = append(doc.Risks, render.Risk{Kind: h, Text: h, Hosts: []string{h, "nobody knows"}, Rest: h, Destructive: true, Hint: h})
	doc.Problems = []plan.Problem{{Host: h, Summary: h, Hint: h}}
	doc.Later = []render.Later{{Host: h, ID: resource.ID("file:" + h), Action: resource.Action(h), Reason: h}}
	doc.Addresses = append(doc.Addresses, plan.AddressRow{Host: h, PodSubnet: h})
	c := &doc.Changes[0]
	c.Host, c.Kind, c.Name, c.Action = h, h, h, resource.Action(h)
	c.Reasons = []resource.Reason{{Cause: resource.Cause(h), Text: h}}
	c.Fields = []resource.Field{{Name: h, Before: h, After: h}}
	c.Text = &resource.Text{Name: "/" + h, Before: h + "\n", After: h + h + "\n"}
	c.Log, c.Hint, c.Brief, c.RevertsItself = []string{h}, h, []string{h}, true
	c.After = []plan.StepID{plan.NewStepID(doc.Changes[1].Host, doc.Changes[1].ID), "no/such:step"}
	doc.Gates = []render.Gate{{Host: h, ID: resource.ID("gate:" + h), Text: h, After: []plan.StepID{plan.NewStepID(doc.Changes[1].Host, doc.Changes[1].ID)}}}
	doc.Rollouts[0].Title, doc.Rollouts[0].Checks = h, []string{h}
	doc.Rollouts[0].Members[0].Host = h
	doc.Upgrade = &render.Upgrade{Title: h, Phases: []plan.Phase{{Title: h, Hosts: []string{h}}}}
	return doc
}

// The function `many` returns a document in which every file changes on every host, slightly
// differently on each.
func many(t *testing.T, hosts, files int) render.Document {
	t.Helper()
	doc := kept(t, rollOut(t))
	doc.Hosts, doc.Changes, doc.Gates, doc.Addresses = nil, nil, nil, nil
	group := &doc.Rollouts[1]
	group.AtOnce, group.Members = max(1, hosts/10), nil
	for i := range hosts {
		host, role := fmt.Sprintf("worker%04d", i), "worker"
		if i < 3 {
			host, role = fmt.Sprintf("master-%d", i), "master"
		}
		doc.Hosts = append(doc.Hosts, render.Host{Name: host, Address: fmt.Sprintf("10.1.%d.%d", i/250, i%250+1), Status: "changed", Roles: []string{role}})
		doc.Addresses = append(doc.Addresses, plan.AddressRow{Host: host, PodSubnet: fmt.Sprintf("10.%d.%d.0/24", 100+i/250, i%250)})
		for j := range files {
			c := render.Change{Host: host, ID: resource.ID(fmt.Sprintf("file:/etc/app/file-%02d.conf", j)), Kind: "file", Name: fmt.Sprintf("/etc/app/file-%02d.conf", j)}
			before := fmt.Sprintf("# written for %s\nlisten = %d\nlevel = info\n", host, 8000+j)
			c.Action, c.Reasons = resource.Update, []resource.Reason{{Cause: resource.Intent, Text: "changed in the inventory"}}
			if j%10 == 9 {
				c.Reasons[0] = resource.Reason{Cause: resource.Drift, Text: "changed on the host"}
			}
			c.Text = &resource.Text{Name: "content", Before: before + strings.Repeat("the same line\n", 20), After: strings.Replace(before, "info", "debug", 1) + strings.Repeat("the same line\n", 20) + "end = true\n"}
			if j > 0 {
				c.After = []plan.StepID{plan.NewStepID(host, doc.Changes[len(doc.Changes)-1].ID)}
			}
			doc.Changes = append(doc.Changes, c)
		}
		group.Members = append(group.Members, render.Member{Host: host, ID: doc.Changes[len(doc.Changes)-1].ID})
	}
	doc.Rollouts = doc.Rollouts[1:]
	doc.Summary.Change, doc.Summary.Hosts, doc.Summary.HostsChanged, doc.Summary.Restart = len(doc.Changes), hosts, hosts, 0
	return doc
}

// example returns the plan that installs an example inventory on fresh machines.
func example(t *testing.T, name string) render.Document {
	t.Helper()
	inv, _, diags := inventory.Load(filepath.Join("..", "..", "inventories", name+".hcl"), inventory.Options{HomeDir: "/home/user", ReadFile: func(p string) ([]byte, error) {
		if strings.HasSuffix(p, ".lock.hcl") {
			return nil, fs.ErrNotExist
		}
		return os.ReadFile(p)
	}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	digests := map[string]string{}
	for _, r := range plan.Releases(inv) {
		digests[r.Location] = resource.SHA256([]byte(r.Location))
	}
	p, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, digests), nil, noAuthorities{}, nil)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	observed := plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
	for _, h := range inv.Hosts {
		facts := fact.NewSet(fact.Host{Hostname: h.Name, OS: "debian", Architecture: "amd64", Time: now, Addresses: []string{h.Address.String()}, DiskFree: map[string]int64{"/": 100 << 30}})
		for _, q := range p.Queries(h.Name) {
			facts.Put(q.Key(), absent(q.Kind))
		}
		observed.Hosts[h.Name] = plan.Observation{Facts: facts}
	}
	return kept(t, p.Diff(observed))
}

// The function `absent` returns a fresh machine's answer to a query.
func absent(k fact.Kind) any {
	answer, ok := map[fact.Kind]any{
		fact.KindFile: fact.File{}, fact.KindUnit: fact.Unit{LoadState: "not-found", ActiveState: "inactive"}, fact.KindStaticPod: fact.Pod{}, fact.KindPackage: fact.Package{},
		fact.KindRoute: fact.Route{}, fact.KindRoutes: fact.Routes{}, fact.KindSwitch: fact.Switch{}, fact.KindModule: fact.Value{Value: fact.Loadable},
		fact.KindImage: fact.Image{}, fact.KindDockerImage: fact.Image{}, fact.KindEtcdData: fact.EtcdData{}, fact.KindCertificates: fact.Certificates{},
		fact.KindCondition: []string(nil),
	}[k]
	if !ok {
		return fact.Value{}
	}
	return answer
}

// noAuthorities simulates a pki directory before the first apply, when it has no CAs yet.
type noAuthorities struct{}

func (noAuthorities) Certificate(string) []byte           { return nil }
func (noAuthorities) SHA256(string, resource.Part) string { return "" }
func (noAuthorities) Chain(string) []byte                 { return nil }
func (noAuthorities) Encrypted(string) bool               { return false }
func (noAuthorities) Stage(string) resource.Stage         { return "" }
func (noAuthorities) Exists(string) bool                  { return false }
func (noAuthorities) EncryptionKeys() map[string]resource.EncryptionKeyFile {
	return nil
}

func BenchmarkHTML(b *testing.B) {
	for _, size := range []struct{ hosts, files int }{{100, 100}, {1000, 10}} {
		t := &testing.T{}
		doc := many(t, size.hosts, size.files)
		b.Run(fmt.Sprintf("%dx%d", size.hosts, size.files), func(b *testing.B) {
			for b.Loop() {
				if err := render.HTML(io.Discard, doc, render.Options{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
