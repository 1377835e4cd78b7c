package review

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// readSettings lists the settings of both inventories, and reads their files. It must precede readFiles,
// which replaces folders with their files.
func readSettings(r Request, old, next *side) {
	names := map[string]string{}
	next.settings = inventory.Settings(next.inv, func(path string) string {
		names[path] = next.shorten(path)
		return names[path]
	})
	counterpart := func(path string) string {
		if names[path] != "" {
			return path
		}
		relative, _ := filepath.Rel(old.inv.Dir, path)
		return filepath.Join(next.inv.Dir, relative)
	}
	old.settings = inventory.Settings(old.inv, func(path string) string { return cmp.Or(names[counterpart(path)], old.shorten(path)) })
	next.readNamed(func(string) {})
	old.readNamed(func(missing string) {
		if file, ok := next.named[counterpart(missing)]; ok && (counterpart(missing) == missing || r.extracted && !r.tracked[old.name(missing)]) {
			old.named[missing] = file
		}
	})
	old.addStepOrder(next)
	next.addStepOrder(old)
	if !r.extracted || old.lockFile != nil || r.tracked[next.name(inventory.LockPath(r.New))] {
		addPins(old, next)
	}
}

// addStepOrder makes a setting of the order of the steps that both inventories have.
func (s *side) addStepOrder(other *side) {
	var names []any
	for _, step := range s.inv.Steps {
		if other.settings["step "+strconv.Quote(step.Name)].Block {
			names = append(names, step.Name)
		}
	}
	s.settings["step.order"] = inventory.Setting{Value: names}
}

// addPins makes settings of the lock files' digests, for the downloads that both inventories need.
func addPins(old, next *side) {
	var pins [2]int
	before := plan.Releases(old.inv)
	for _, r := range plan.Releases(next.inv) {
		switch a, b := old.lock.Artifacts[r.Location], next.lock.Artifacts[r.Location]; {
		case !slices.ContainsFunc(before, func(o plan.Release) bool { return o.Location == r.Location }):
		case old.lockFile != nil && next.lockFile != nil && a != b:
			path := "lock.artifacts." + strconv.Quote(r.Location)
			old.settings[path], next.settings[path] = inventory.Setting{Value: a}, inventory.Setting{Value: b}
		default:
			pins[0], pins[1] = pins[0]+min(len(a), 1), pins[1]+min(len(b), 1)
		}
	}
	for i, s := range []*side{old, next} {
		s.settings["lock.artifacts"] = inventory.Setting{Value: english.Count(pins[i], "pinned digest")}
	}
}

func (s *side) readNamed(missing func(path string)) {
	s.named = map[string]plan.OfflineFile{}
	for name, setting := range s.settings {
		for _, path := range setting.Files {
			if _, done := s.named[path]; done {
				continue
			} else if !s.hasFile(path) {
				missing(path)
				continue
			}
			content, err := s.content(path)
			file := plan.OfflineFile{Name: s.shorten(path), Digest: resource.SHA256(content)}
			if err != nil && strings.HasPrefix(name, "artifacts.images") { // only an image may exceed the limit
				file.Digest = s.digest(path)
			}
			if utf8.Valid(content) && !bytes.ContainsRune(content, 0) {
				file.Content = string(content)
			}
			s.named[path] = file
		}
	}
}

func (c *checkout) hasFile(path string) bool {
	target, _ := c.resolve(path)
	info, err := os.Stat(target)
	return err == nil && info.Mode().IsRegular()
}

// home stands in for the home directory.
const home = "/~"

// shorten returns a local path as the inventory has most likely written it.
func (s *side) shorten(path string) string {
	switch relative, _ := filepath.Rel(s.inv.Dir, path); {
	case strings.HasPrefix(path, home):
		return path[1:]
	case filepath.IsLocal(s.name(path)) || len(relative) < len(path):
		return relative
	}
	return path
}
