package resource

import (
	"path"
	"slices"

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
		if imported, _ := f.Import.DropIns.ImportedBy(f.Path, found.Content); imported {
			return false
		}
	}
	files, err := f.Import.DropIns.Files(facts)
	return written == f.Import.WithoutSHA256 || len(files) > 0 || err != nil
}
