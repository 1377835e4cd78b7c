// Package docs has the tests of the pages beside it.
package docs

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	linked  = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	named   = regexp.MustCompile(`[^\w/](docs/[\w/-]+\.md(?:#[\w-]+)?)`) // in messages and comments of the source
	heading = regexp.MustCompile(`(?m)^#+ (.+)$|<a id="([^"]+)">`)
	fenced  = regexp.MustCompile("(?ms)^```.*?^```$")
	dropped = regexp.MustCompile(`[^\pL\pN _-]`) // of a heading, for its anchor on GitHub
)

// TestLinks follows the links of all pages, and the pages that the source names, to the
// file and the heading.
func TestLinks(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	anchors := map[string]map[string]bool{} // by page
	follow := func(from, link string) {
		page, anchor, _ := strings.Cut(link, "#")
		if anchors[page] == nil {
			text, err := os.ReadFile(page)
			if _, there := os.Stat(page); there != nil {
				t.Errorf("%s: %s is not there", from, link)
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

// anchorsOf adds the anchors that GitHub gives a page's headings, and those that it sets.
func anchorsOf(page string, anchors map[string]bool) {
	for _, found := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(page, ""), -1) {
		name := found[2]
		if name == "" {
			title := linked.ReplaceAllString(found[1], "]")
			name = strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
		}
		again := name
		for i := 1; anchors[again]; i++ {
			again = fmt.Sprintf("%s-%d", name, i)
		}
		anchors[again] = true
	}
}

// The files and folders that architecture.md sends its reader to are there.
func TestArchitectureNamesWhatIsThere(t *testing.T) {
	page, err := os.ReadFile("architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile("`((?:cmd|plan|provision|e2e)/[a-z0-9_/*.]+)`").FindAllStringSubmatch(string(page), -1) {
		if found, _ := filepath.Glob("../" + match[1]); len(found) == 0 {
			t.Errorf("%s is not there", match[1])
		}
	}
}
