package render_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/render"
)

// chromium starts a browser that exits with the test. If Chromium is missing, the test is skipped,
// or fails with KINSTALL_E2E=required.
func chromium(t *testing.T) context.Context {
	t.Helper()
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	path, err := exec.LookPath("chromium")
	if err != nil {
		if os.Getenv("KINSTALL_E2E") == "required" {
			t.Fatal(err)
		}
		t.Skip("chromium is not installed; run: sudo make needs-test-lab")
	}
	// Avoid t.TempDir, because its cleanup fails if the browser is still writing.
	profile, err := os.MkdirTemp("", "kinstall-page-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(profile) })
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(path), chromedp.Headless, chromedp.NoSandbox, chromedp.DisableGPU, chromedp.NoFirstRun, chromedp.NoDefaultBrowserCheck,
		chromedp.UserDataDir(profile), chromedp.WSURLReadTimeout(time.Minute),
	}
	for _, flag := range []string{"disable-quic", "disable-background-networking", "disable-component-update", "disable-sync", "disable-extensions", "disable-dev-shm-usage", "mute-audio", "hide-scrollbars"} {
		options = append(options, chromedp.Flag(flag, true))
	}
	options = append(options, chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND")) // block all DNS lookups, so that the page can't reach the network
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, 3*time.Minute)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("chromium does not start: %v", err)
	}
	return ctx
}

// tab is a page in the browser.
type tab struct {
	t   *testing.T
	ctx context.Context
	url string

	mu       sync.Mutex
	troubles []string // console output, errors and network requests; any entry fails the test
}

// open shows a document in a new tab, and waits until the page is complete.
func open(t *testing.T, browser context.Context, doc render.Document) *tab {
	t.Helper()
	return openPage(t, browser, page(t, doc))
}

func openPage(t *testing.T, browser context.Context, text string) *tab {
	t.Helper()
	file := filepath.Join(t.TempDir(), "plan.html")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := chromedp.NewContext(browser)
	t.Cleanup(cancel)
	b := &tab{t: t, ctx: ctx, url: "file://" + file}
	if err := chromedp.Listen(ctx, b.listen); err != nil {
		t.Fatal(err)
	}
	call(b, network.Enable, network.EnableParams{})
	b.do(chromedp.EmulateViewport(1280, 900), chromedp.Navigate(b.url))
	b.wants("the page is there", `document.documentElement.dataset.ready === "yes"`)
	t.Cleanup(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, trouble := range b.troubles {
			t.Error(trouble)
		}
	})
	return b
}

func (b *tab) listen(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		if e.Request.URL != b.url && !strings.HasPrefix(e.Request.URL, "data:") {
			b.troubles = append(b.troubles, "a request: "+e.Request.URL)
		}
	case *runtime.EventExceptionThrown:
		b.troubles = append(b.troubles, "an exception: "+e.ExceptionDetails.Text+" "+e.ExceptionDetails.Exception.Description)
	case *runtime.EventConsoleAPICalled:
		b.troubles = append(b.troubles, fmt.Sprintf("on the console: %s %s", e.Type, e.Args[0].Value))
	case *log.EventEntryAdded:
		b.troubles = append(b.troubles, "logged: "+e.Entry.Text)
	}
}

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, actions...); err != nil {
		b.t.Fatal(err)
	}
}

// get runs an action and returns its result.
func get[T any](b *tab, action chromedp.Action[T]) T {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return value
}

func call[P, R any](b *tab, command cdp.Command[P, R], params P) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, command, params); err != nil {
		b.t.Fatal(err)
	}
}

// js evaluates a JavaScript expression.
func js[T any](b *tab, expression string) T {
	b.t.Helper()
	return get(b, chromedp.Evaluate[T](expression))
}

func (b *tab) click(selector string) {
	b.t.Helper()
	if !js[bool](b, fmt.Sprintf(`(() => { const e = document.querySelector(%s); e?.dispatchEvent(new MouseEvent("click", {bubbles: true, cancelable: true})); return e !== null; })()`, quoted(selector))) {
		b.t.Fatalf("no %s", selector)
	}
}

// choose sets the value of a form control and fires its events.
func (b *tab) choose(selector, value string) {
	b.t.Helper()
	if !js[bool](b, fmt.Sprintf(`(() => { const e = document.querySelector(%s); if (e === null) return false; e.value = %s;
		e.dispatchEvent(new Event("input", {bubbles: true})); e.dispatchEvent(new Event("change", {bubbles: true})); return e.value === %[2]s; })()`, quoted(selector), quoted(value))) {
		b.t.Fatalf("%s can't be %q", selector, value)
	}
}

func (b *tab) number(selector string) int {
	b.t.Helper()
	return js[int](b, fmt.Sprintf(`[...document.querySelectorAll(%s)].filter(e => e.checkVisibility()).length`, quoted(selector)))
}

func (b *tab) text(selector string) string {
	b.t.Helper()
	return js[string](b, fmt.Sprintf(`document.querySelector(%s)?.innerText ?? ""`, quoted(selector)))
}

// The method `wants` waits for an expression to be true.
func (b *tab) wants(what, expression string) {
	b.t.Helper()
	var ok bool
	for range 100 {
		if ok = js[bool](b, "!!("+expression+")"); ok {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
	b.t.Errorf("%s: not so: %s\n%s", what, expression, b.text("#changes"))
}

func quoted(s string) string {
	text, _ := json.Marshal(s)
	return string(text)
}

func (b *tab) dark(dark bool) {
	b.t.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	call(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
}

// The method `picture` saves a screenshot in the directory $KINSTALL_PAGES, if that is set.
func (b *tab) picture(name string) {
	b.t.Helper()
	dir := os.Getenv("KINSTALL_PAGES")
	if dir == "" {
		return
	}
	png := get(b, chromedp.FullScreenshot(100))
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// TestPage clicks through pages in a browser.
func TestPage(t *testing.T) {
	browser := chromium(t)
	for _, c := range []struct {
		name string
		try  func(*testing.T, context.Context)
	}{
		{"first sight", firstSight}, {"filters", filters}, {"diffs", diffs}, {"order", order}, {"cluster", picture}, {"graph", graph},
		{"keyboard", keyboard}, {"phone and dark", phone}, {"printed", onPaper}, {"hostile", hostilePage}, {"nothing to do", nothingToDo}, {"large", large},
	} {
		t.Run(c.name, func(t *testing.T) { c.try(t, browser) })
	}
}

// Problems and risks appear at the top of the page, before the changes.
func firstSight(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, problems(t)))
	b.picture("problems")
	if got := b.text(".verdict"); !strings.Contains(got, "Can't be applied") {
		t.Errorf("verdict %q", got)
	}
	b.wants("problems stand within the first screen", `document.querySelector(".notice.bad").getBoundingClientRect().top < 400`)
	b = open(t, browser, kept(t, skipped(t)))
	b.picture("skipped")
	b.wants("skipped hosts are listed", `document.querySelector(".notice").innerText.includes("wudang") && document.querySelector(".tile.lost").innerText.includes("skipped")`)
	b = open(t, browser, kept(t, rollOut(t)))
	b.picture("rollout")
	b.wants("risks come before changes", `document.querySelector("#risks li").innerText.startsWith("restarts: kubelet.service") && document.querySelector("#risks").getBoundingClientRect().top < document.querySelector("#changes").getBoundingClientRect().top`)
}

// Filters work alone and in combination.
func filters(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, driftAndIntent(t)))
	b.picture("drift")
	all := b.number("li.change")
	if all != 10 {
		t.Errorf("%d changes", all)
	}
	for _, f := range []struct {
		name, control, value string
		want                 int
	}{
		{"a role or a place", "#filter-host", "place 2", 6}, {"a kind", "#filter-kind", "file", 7},
		{"a reason", "#filter-cause", "drift", 8}, {"words", "#filter-words", "DRIFT.conf file", 2}, {"no words fit", "#filter-words", "no such", 0},
	} {
		b.choose(f.control, f.value)
		b.wants(fmt.Sprintf("%s: %d are left", f.name, f.want), fmt.Sprintf(`document.querySelectorAll("li.change").length === %d`, f.want))
		b.click("#filter-reset")
		b.wants("all are back", fmt.Sprintf(`document.querySelectorAll("li.change").length === %d && document.querySelector("#filter-words").value === ""`, all))
	}
	b.click(`#counts [data-action="create"]`)
	b.wants("an action", `document.querySelectorAll("li.change").length === 2 && document.querySelector('#counts [data-action="create"]').ariaPressed === "true"`)
	b.choose("#filter-kind", "unit")
	b.wants("an action and a kind", `document.querySelectorAll("li.change").length === 1 && document.querySelector("#shown").innerText.startsWith("1 of 10")`)
	b.click("#filter-reset")
	b.click(`[data-value="resource"]`)
	b.wants("by resource", `[...document.querySelectorAll(".group h3")].some(h => h.innerText.includes("/etc/drift.conf") && h.innerText.includes("2 places"))`)
	b.click(`[data-value="host"]`)
	b.click(`[data-value="groups"]`)
	b.wants("all is closed", `document.querySelectorAll("li.change").length === 0 && document.querySelectorAll(".group").length === 4`)
	b.click(".group button")
	b.wants("one is open", `document.querySelectorAll("li.change").length === 2 && document.querySelector(".group button").ariaExpanded === "true"`)
	b.click(".group button")
	b.wants("and closed", `document.querySelector(".group ul").hidden && document.querySelector(".group button").ariaExpanded === "false"`)
	b.click(`[data-value="all"]`)
	b.wants("everything is open", `document.querySelector("li.change .diff")?.checkVisibility()`)
}

// A diff can be shown unified or side by side. Both views mark changed lines with + and -.
func diffs(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, driftAndIntent(t)))
	b.wants("what is changed is open", `document.querySelector(".diff.unified")?.innerText.includes("a = 1")`)
	cells := func() []string {
		return js[[]string](b, `[...document.querySelectorAll(".diff")[1].rows].map(r => [...r.cells].map(c => c.innerText).join("|"))`)
	}
	if diff := cmp.Diff([]string{"1|1||one", "2||-|TWO", "|2|+|two", "3|3||three", "4|4||four", "5|5||five", "line 8", "8|8||eight", "9|9||nine", "10|10||ten", "11||-|eleven·⇥", "|11|+|eleven", "12|12||twelve"}, cells()); diff != "" {
		t.Errorf("unified (-want +got):\n%s", diff)
	}
	b.click(`[data-value="true"]`)
	b.picture("side-by-side")
	if diff := cmp.Diff([]string{"1||one|1||one", "2|-|TWO|2|+|two", "3||three|3||three", "4||four|4||four", "5||five|5||five", "line 8", "8||eight|8||eight", "9||nine|9||nine", "10||ten|10||ten", "11|-|eleven·⇥|11|+|eleven", "12||twelve|12||twelve"}, cells()); diff != "" {
		t.Errorf("side by side (-want +got):\n%s", diff)
	}
	b.wants("what differs within a line is marked", `document.querySelector(".diff mark").innerText === "1"`)
}

// The timeline shows the order of rolling updates, and which steps run in parallel.
func order(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, upgrade(t)))
	b.picture("upgrade")
	lanes := js[[]string](b, `[...document.querySelectorAll(".lanes tbody tr")].map(r => r.cells[0].firstChild.textContent + ": " + [...r.cells].slice(1).map(c => [...c.querySelectorAll(".turn")].map(t => t.innerText).join(" + ")).join(" | "))`)
	for _, want := range []string{"API servers:  | shaolin | wudang | emei | ", "control-plane kubelets: "} {
		if !slices.ContainsFunc(lanes, func(l string) bool { return strings.HasPrefix(l, want) }) {
			t.Errorf("no lane %q in\n%s", want, strings.Join(lanes, "\n"))
		}
	}
	for _, lane := range lanes {
		if strings.HasPrefix(lane, "Other changes") && strings.Count(lane, " 3 changes") != 3 {
			t.Errorf("want only the image imports on three control-plane nodes outside the rolling updates: %s", lane)
		}
	}
	want := []string{"runtimes and images: ", "API servers: ", "controllers: ", "control-plane kubelets: ", "workers and kube-proxies: "}
	if diff := cmp.Diff(want, js[[]string](b, `[...document.querySelectorAll(".phases li")].map(li => li.firstChild.textContent)`)); diff != "" {
		t.Errorf("phases (-want +got):\n%s", diff)
	}
	b.wants("the checks are listed", `document.querySelector(".lanes").innerText.includes("its node has reported Ready since the restart")`)
	b.click(".lanes .turn")
	b.wants("a member of a rolling update links to its host", `document.querySelector("#filter-host").selectedOptions[0].innerText === "shaolin" && document.querySelectorAll(".group").length === 1`)
}

// The diagram shows each host once, with its changes.
func picture(t *testing.T, browser context.Context) {
	b := open(t, browser, example(t, "three-masters"))
	b.picture("example")
	text := b.text("#cluster")
	for _, want := range []string{"api.k8s.example.com:8443", "Load balancer: nginx", "3 control-plane nodes", "2 workers", "192.168.10.21", "pods 10.244.", "a static route on each host to each other host's subnet", "pods 10.244.0.0/16"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in the picture:\n%s", want, text)
		}
	}
	if n := b.number(".tile"); n != 5 {
		t.Errorf("%d hosts in the picture", n)
	}
	b.choose("#filter-host", "role worker")
	b.wants("a role is a filter", `document.querySelectorAll(".group").length === 2`)
	b.click(".tile")
	b.wants("a host leads to its changes", `document.querySelector("#filter-host").selectedOptions[0].innerText === "master-1" && document.querySelectorAll("li.change").length > 30`)
}

// In the dependency graph, the user can navigate from a step to the steps that are connected to it.
func graph(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, upgrade(t)))
	b.wants("edges of a host", `document.querySelectorAll("#graph .edge").length > 3`)
	b.click(`#graph .node[aria-label*="kube-scheduler.yaml"]` + "")
	b.wants("a step is in the middle", `document.querySelector("#graph .center")?.getAttribute("aria-label").includes("kube-scheduler.yaml") && document.activeElement === document.querySelector("#graph .center")`)
	b.picture("graph")
	b.click("#graph .columns li button")
	b.wants("one that it waits for", `!document.querySelector("#graph .center").getAttribute("aria-label").includes("kube-scheduler.yaml")`)
	b.click(`[data-value="all"]`)
	b.wants("a change tells how many wait", `[...document.querySelectorAll(".links button")].some(e => /^Waits for \d+, \d+ wait for it/.test(e.innerText))`)
}

// Every control works with the keyboard alone, and has an accessible name.
func keyboard(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, designExample(t)))
	b.do(chromedp.KeyEvent(kb.Tab))
	b.wants("the first stop leads to the changes", `document.activeElement.className === "skip" && document.activeElement.getBoundingClientRect().left >= 0`)
	b.do(chromedp.KeyEvent(kb.Enter))
	seen := map[string]bool{}
	for range 60 {
		b.do(chromedp.KeyEvent(kb.Tab))
		seen[js[string](b, `document.activeElement.id || document.activeElement.className || document.activeElement.tagName`)] = true
		if js[bool](b, `document.activeElement.matches(".change > button")`) {
			break
		}
	}
	for _, want := range []string{"filter-words", "filter-host", "filter-kind", "filter-cause", "filter-reset", "opens"} {
		if !seen[want] {
			t.Errorf("Tab does not lead to %s: %v", want, seen)
		}
	}
	before := js[string](b, `document.activeElement.ariaExpanded`)
	b.do(chromedp.KeyEvent(kb.Enter))
	if after := js[string](b, `document.activeElement.ariaExpanded`); before == after || after == "" {
		t.Errorf("Enter opens or closes nothing: %q, %q", before, after)
	}
	b.wants("the focus is seen", `getComputedStyle(document.activeElement).outlineStyle === "solid"`)
	nameless := js[[]string](b, `[...document.querySelectorAll("button, select, input, [role=button], [role=region]")].filter(e => !(e.getAttribute("aria-label") || e.innerText || e.labels?.length)).map(e => e.outerHTML)`)
	if len(nameless) > 0 {
		t.Errorf("without a name: %v", nameless)
	}
}

// The page fits a phone screen, and has enough contrast in light and dark mode.
func phone(t *testing.T, browser context.Context) {
	for name, doc := range map[string]render.Document{"upgrade": kept(t, upgrade(t)), "drift": kept(t, driftAndIntent(t)), "problems": kept(t, problems(t))} {
		b := open(t, browser, doc)
		for _, dark := range []bool{false, true} {
			b.do(chromedp.EmulateViewport(1280, 900))
			b.dark(dark)
			b.wants("it is as dark as is asked for", fmt.Sprintf(`(getComputedStyle(document.body).backgroundColor === "rgb(13, 17, 23)") === %v`, dark))
			if dark {
				b.picture(name + "-dark")
			}
			if pale := js[[]string](b, contrast); len(pale) > 0 {
				t.Errorf("%s, dark %v: too pale: %v", name, dark, pale)
			}
			b.do(chromedp.EmulateViewport(360, 740))
			b.picture(fmt.Sprintf("%s-phone-dark-%v", name, dark))
			b.wants("fits", `document.documentElement.scrollWidth <= 360`)
		}
		if name != "problems" { // this plan has no details to compare
			b.click(`[data-value="true"]`)
			b.wants("fits side by side", `document.documentElement.scrollWidth <= 360`)
		}
	}
}

// The constant `contrast` is a JavaScript expression. It lists the elements whose text has a
// contrast ratio below 4.5:1 (WCAG 2, AA).
const contrast = `(() => {
	const rgb = (c) => c.match(/[\d.]+/g).map(Number);
	const light = (c) => { const [r, g, b] = rgb(c).map(v => (v /= 255) <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4); return 0.2126 * r + 0.7152 * g + 0.0722 * b; };
	const ground = (e) => { for (; e; e = e.parentElement) { const c = getComputedStyle(e).backgroundColor; if ((rgb(c)[3] ?? 1) > 0) return c; } return "rgb(255,255,255)"; };
	const pale = new Set();
	for (const e of document.querySelectorAll("body *")) {
		if (e.closest("svg") || !e.checkVisibility() || ![...e.childNodes].some(n => n.nodeType === 3 && n.data.trim())) continue;
		const a = light(getComputedStyle(e).color), b = light(ground(e)), ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
		if (ratio < 4.5) pale.add(e.tagName + "." + e.className + " " + ratio.toFixed(2));
	}
	return [...pale];
})()`

// Printing expands every change that matches the filters, and no other.
func onPaper(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, driftAndIntent(t)))
	b.click(`[data-value="groups"]`)
	b.choose("#filter-host", "place 2")
	b.do(chromedp.Evaluate[chromedp.Void](`window.addEventListener("beforeprint", () => { window.onPaper = {
		closed: [...document.querySelectorAll("#list [aria-expanded=false]")].length, changes: document.querySelectorAll("li.change .body > *").length, groups: document.querySelectorAll(".group").length } })`))
	pdf := get(b, chromedp.PrintToPDF(chromedp.PDFPaper(chromedp.PaperA4), chromedp.PDFPrintBackground()))
	if !strings.HasPrefix(string(pdf), "%PDF-") || len(pdf) < 10000 {
		t.Errorf("%d bytes of PDF", len(pdf))
	}
	if dir := os.Getenv("KINSTALL_PAGES"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "printed.pdf"), pdf, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b.wants("all of the host is open on paper", `window.onPaper.closed === 0 && window.onPaper.changes > 5 && window.onPaper.groups === 1`)
	b.do(chromedp.Evaluate[chromedp.Void](`void dispatchEvent(new Event("beforeprint"))`))
	call(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Media: "print"})
	b.picture("printed")
	b.wants("no controls on paper", `!document.querySelector(".filters").checkVisibility() && document.querySelector("li.change .diff").checkVisibility()`)
	b.do(chromedp.Evaluate[chromedp.Void](`void dispatchEvent(new Event("afterprint"))`))
	b.wants("and closed as before afterwards", `document.querySelectorAll("li.change").length === 0`)
}

// Text from hosts is never interpreted as markup.
func hostilePage(t *testing.T, browser context.Context) {
	b := open(t, browser, hostileDocument(t))
	b.picture("hostile")
	title := js[string](b, "document.title")
	b.click(`[data-value="all"]`)
	b.wants("all is open", `document.querySelector(".diff")?.checkVisibility()`)
	b.click(`[data-value="resource"]`)
	b.click(`[data-value="host"]`)
	for _, place := range js[[]string](b, `[...document.querySelector("#graph-place").options].map(o => o.value)`) {
		b.choose("#graph-place", place)
	}
	b.click("#graph .node")
	if n := js[int](b, `document.querySelectorAll("img, iframe, object, embed, script:not(#data), base, a[href]:not(.skip), style").length`); n != 2 {
		t.Errorf("%d elements that could do something, want the page's own style and script", n)
	}
	if now := js[string](b, "document.title"); now != title || !strings.Contains(now, hostileText) {
		t.Errorf("title %q", now)
	}
	for _, part := range []string{"#notices", "#risks", "#cluster", "#order", "#changes", "#graph"} {
		if !strings.Contains(b.text(part), "<img src=x") {
			t.Errorf("%s does not show it as text", part)
		}
	}
	// Verify the test itself: inject a script, which the page's policy must block, and check that
	// the violation is recorded.
	if js[bool](b, `(() => { const s = document.createElement("script"); s.textContent = "window.ran = true"; document.body.append(s); return window.ran === true; })()`) {
		t.Error("the policy lets in another script")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.troubles) != 1 || !strings.Contains(b.troubles[0], "Content Security Policy") {
		t.Errorf("the policy's refusal, and nothing else, is to be seen: %q", b.troubles)
	}
	b.troubles = nil
}

func nothingToDo(t *testing.T, browser context.Context) {
	b := open(t, browser, kept(t, noChange(t)))
	b.picture("nothing")
	if got := b.text(".verdict"); !strings.Contains(got, "Nothing to do") {
		t.Errorf("verdict %q", got)
	}
	b.wants("no empty parts", `document.querySelectorAll("section:not([hidden])").length === 1`)
	// Simulate a saved plan from an earlier kinstall version, which has no dependency edges and no
	// network details.
	old := kept(t, rollOut(t))
	for i := range old.Changes {
		old.Changes[i].After = nil
	}
	old.Cluster.Network = nil
	b = open(t, browser, old)
	b.wants("without edges there is no graph", `document.querySelector("#graph").hidden && !document.querySelector("#order").hidden`)
}

// The page stays usable with ten thousand changes.
func large(t *testing.T, browser context.Context) {
	for _, size := range []struct{ hosts, files int }{{100, 100}, {1000, 10}} {
		doc := many(t, size.hosts, size.files)
		start := time.Now()
		text := page(t, doc)
		written := time.Since(start)
		b := openPage(t, browser, text)
		loaded := js[float64](b, `Number(document.documentElement.dataset.took) / 1000`)
		b.picture(fmt.Sprintf("large-%d", size.hosts))
		took := func(what string) float64 {
			return get(b, chromedp.Evaluate[float64](`(async () => { const start = performance.now(); `+what+`; await new Promise(r => requestAnimationFrame(() => setTimeout(r))); return performance.now() - start; })()`, chromedp.EvalAwaitPromise))
		}
		filter := took(`const s = document.querySelector("#filter-kind"); s.value = "file"; s.dispatchEvent(new Event("change"))`)
		words := took(`const w = document.querySelector("#filter-words"); w.value = "file-07"; w.dispatchEvent(new Event("input")); await new Promise(r => setTimeout(r, 80))`)
		b.wants("words", fmt.Sprintf(`document.querySelector("#shown").innerText.startsWith("%d of %d")`, size.hosts, size.hosts*size.files))
		b.click("#filter-reset")
		names := took(`document.querySelector('[data-value="rows"]').click()`)
		all := took(`document.querySelector('[data-value="all"]').click()`)
		t.Logf("%d hosts × %d changed files: %.1f MB, written in %.1f s; %.1f s to the page, %.0f ms to the first filter, %.0f ms to words, %.0f ms to all names, %.0f ms to everything",
			size.hosts, size.files, float64(len(text))/1e6, written.Seconds(), loaded, filter, words, names, all)
		if total := loaded + filter/1000; total > 20 {
			t.Errorf("%.1f s to the first filter", total)
		}
	}
}
