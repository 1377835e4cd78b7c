// Package docs tests the documentation.
package docs

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	linked  = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	named   = regexp.MustCompile(`[^\w/](docs/[\w/-]+\.md(?:#[\w-]+)?)`) // a page's path in a message or comment
	heading = regexp.MustCompile(`(?m)^#+ (.+)$|<a id="([^"]+)">`)
	fenced  = regexp.MustCompile("(?ms)^```.*?^```$")
	dropped = regexp.MustCompile(`[^\pL\pN _-]`) // characters that GitHub drops from an anchor
)

// TestLinks checks that every link in a page, and every page named in the source, leads to
// an existing file and heading.
func TestLinks(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	anchors := map[string]map[string]bool{} // the set of anchors of each page, keyed by its path
	follow := func(from, link string) {
		page, anchor, _ := strings.Cut(link, "#")
		if anchors[page] == nil {
			text, err := os.ReadFile(page)
			if _, there := os.Stat(page); there != nil {
				t.Errorf("%s: %s does not exist", from, link)
			}
			anchors[page] = map[string]bool{"": true}
			if err == nil && filepath.Ext(page) == ".md" {
				anchorsOf(string(text), anchors[page])
			}
		}
		if !anchors[page][anchor] {
			t.Errorf("%s: %s has no heading #%s", from, page, anchor)
		}
	}
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			if entry != nil && path != root && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "testdata") {
				return filepath.SkipDir
			}
			return err
		}
		extension := filepath.Ext(path)
		if extension != ".md" && extension != ".go" && extension != ".hcl" {
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		text := string(content)
		if extension != ".md" {
			for _, page := range named.FindAllStringSubmatch(text, -1) {
				follow(path, filepath.Join(root, page[1]))
			}
			return nil
		}
		for _, link := range linked.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
			switch {
			case strings.Contains(link[1], "://"):
			case strings.HasPrefix(link[1], "#"):
				follow(path, path+link[1])
			default:
				follow(path, filepath.Join(filepath.Dir(path), link[1]))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// anchorsOf adds a page's explicit anchors, and those that GitHub derives from its headings.
func anchorsOf(page string, anchors map[string]bool) {
	for _, found := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(page, ""), -1) {
		name := found[2]
		if name == "" {
			name = anchorOf(linked.ReplaceAllString(found[1], "]"))
		}
		again := name
		for i := 1; anchors[again]; i++ {
			again = fmt.Sprintf("%s-%d", name, i)
		}
		anchors[again] = true
	}
}

func anchorOf(title string) string {
	return strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

func read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func TestContributorPagesNameExistingFiles(t *testing.T) {
	sourcePath := regexp.MustCompile("`((?:cmd|internal|plan|provision|e2e)/[a-z0-9_/*.]+)`")
	for _, page := range []string{"architecture.md", "contributing/extending.md"} {
		for _, match := range sourcePath.FindAllStringSubmatch(read(t, page), -1) {
			if found, _ := filepath.Glob("../" + match[1]); len(found) == 0 {
				t.Errorf("%s: %s does not exist", page, match[1])
			}
		}
	}
}

// TestIndexListsEveryPage checks that docs/README.md links to every page. The pages of inventory
// blocks are exempt, because reference/inventory.md lists them.
func TestIndexListsEveryPage(t *testing.T) {
	pages, err := filepath.Glob("*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	index := read(t, "README.md")
	for _, page := range pages {
		if !strings.HasPrefix(page, "reference/inventory-") && !strings.Contains(index, "]("+page+")") {
			t.Errorf("docs/README.md does not link to %s", page)
		}
	}
}

// TestSearchTerms checks that the README's table leads from common search terms to the right page.
func TestSearchTerms(t *testing.T) {
	rows := regexp.MustCompile(`(?m)^\|.*$`).FindAllString(strings.ToLower(read(t, "../README.md")), -1)
	for term, page := range map[string]string{
		"air-gapped":         "guides/air-gapped.md",
		"backup":             "guides/backups.md",
		"bastion":            "guides/ssh.md",
		"ca rotation":        "guides/certificates.md",
		"certificate expiry": "guides/certificates.md",
		"crd":                "guides/addons.md",
		"disaster recovery":  "guides/disaster-recovery.md",
		"node pool":          "guides/hosts.md",
		"preflight":          "reference/preflight.md",
		"private registry":   "guides/runtimes.md",
		"rollback":           "guides/changing.md",
		"scale":              "guides/hosts.md",
		"uninstall":          "guides/uninstall.md",
		"upgrade":            "guides/upgrading.md",
	} {
		if !slices.ContainsFunc(rows, func(row string) bool {
			topic, links, _ := strings.Cut(row, " | ")
			return strings.Contains(topic, term) && strings.Contains(links, page)
		}) {
			t.Errorf("the README's table has no row that leads from %q to %s", term, page)
		}
	}
}
