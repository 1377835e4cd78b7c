package resource

import (
	"path"
	"slices"

	"github.com/Masterminds/semver/v3"

	"github.com/kinstall/kinstall/plan/fact"
)

// DropIns is a directory of TOML files that a configuration file can import, as containerd's
// config.toml does with its key "imports".
type DropIns string

// Pattern returns the entry of "imports" that selects all drop-ins.
func (d DropIns) Pattern() string { return string(d) + "/*.toml" }

// EachDropIn begins a shell loop that sets $f to each drop-in in the directory $dir. Unlike the
// shell, containerd also matches a name that begins with a dot.
const EachDropIn = `for f in "$dir"/.toml "$dir"/.*.toml "$dir"/*.toml; do
	[ -e "$f" ] || [ -L "$f" ] || continue
`

// Query returns the query that lists the drop-ins.
func (d DropIns) Query() fact.Query {
	return fact.Query{Kind: fact.KindCondition, Name: string(d), Args: []string{string(d)}, Script: "dir=$1\n" + EachDropIn + `	printf '%s\n' "$f"
done`}
}

// Files returns the paths of the drop-ins on a host.
func (d DropIns) Files(facts fact.Set) ([]string, error) { return facts.Condition(string(d)) }

// ImportedBy reports whether the configuration file with the given path and content imports the
// drop-ins. The second result is false if the content is not valid TOML.
func (d DropIns) ImportedBy(file string, content []byte) (imported, valid bool) {
	settings := FormatTOML.decode(content)
	imports, _ := settings["imports"].([]any)
	return slices.ContainsFunc(imports, func(entry any) bool {
		pattern, _ := entry.(string)
		return path.Clean(pattern) == d.Pattern() || !path.IsAbs(pattern) && path.Join(path.Dir(file), pattern) == d.Pattern()
	}), settings != nil
}

// OptionalImport describes an import of drop-ins that a file has only on some hosts. See
// File.Import.
type OptionalImport struct {
	DropIns DropIns
	// Without is the file's content without the import, and WithoutSHA256 is its digest.
	Without, WithoutSHA256 string
	// Ignoring is the content with an empty list of imports.
	Ignoring string
	// ByDefault is true if the planned containerd reads the drop-ins unless the file has that list.
	ByDefault bool
}

// ImportsByDefault reports whether a version of containerd reads its drop-ins if the file lists no
// imports. 2.3.9 does and 2.4.3 does not; later releases are assumed to follow 2.3.9.
func ImportsByDefault(version string) bool {
	v, err := semver.NewVersion(version)
	return err == nil && (v.GreaterThan(semver.MustParse("2.4.3")) || v.Major() == 2 && v.Minor() == 3 && v.Patch() >= 9)
}

// Active reports whether the host has drop-ins that its containerd reads without an import.
func (d DropIns) Active(facts fact.Set, content []byte) bool {
	installed, _ := recorded(facts, Artifact{Name: "containerd"}.ID())
	files, _ := d.Files(facts)
	settings := FormatTOML.decode(content)
	return len(files) > 0 && settings != nil && settings["imports"] == nil && ImportsByDefault(installed.Version)
}

// withoutImport returns the file for a host whose drop-ins must stay inactive. An empty list of
// imports is kept, because the installed containerd may need it until it is replaced.
func (f File) withoutImport(facts fact.Set) File {
	optional := f.Import
	f.Content, f.SHA256, f.Import = optional.Without, optional.WithoutSHA256, nil
	found, _ := facts.File(f.Path)
	imports, listed := FormatTOML.decode(found.Content)["imports"].([]any)
	if files, _ := optional.DropIns.Files(facts); len(files) > 0 && (optional.ByDefault || listed && len(imports) == 0) {
		f.Content, f.SHA256 = optional.Ignoring, ""
	}
	return f
}

// omitsImport reports whether a host gets the file without its optional import. kinstall keeps an
// import that the file already has. It adds the import only if the file changes anyway, and only if
// the host has no drop-ins that the import would activate.
func (f File) omitsImport(facts fact.Set) bool {
	found, _ := facts.File(f.Path)
	record, _ := recorded(facts, f.ID())
	written := record.Files[f.Path]
	if written == f.Digest() || f.hasSettings(found) {
		return false
	}
	if written != "" { // otherwise the file and its drop-ins belong to another installation
		if imported, _ := f.Import.DropIns.ImportedBy(f.Path, found.Content); imported || f.Import.DropIns.Active(facts, found.Content) {
			return false
		}
	}
	files, err := f.Import.DropIns.Files(facts)
	return written == f.Import.WithoutSHA256 || len(files) > 0 || err != nil
}
