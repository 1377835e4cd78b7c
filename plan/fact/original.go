package fact

import (
	"slices"
	"strings"
)

// OriginalsPath is the file that lists a host's state before kinstall changed it. Each line has
// KIND, NAME and VALUE, separated by tabs. Copies of files are stored next to it.
const OriginalsPath = "/var/lib/kinstall/originals/list"

// OriginalKind is the type of an Original. Its values are stored on hosts.
type OriginalKind string

// The types of items that a host records. Each trailing comment describes the Original.Value of an
// item that existed before installation. The literal value "there" means only that the item
// existed.
const (
	OriginalFile      OriginalKind = "file"      // "kept": a copy is in the subdirectory "files"
	OriginalDirectory OriginalKind = "directory" // "0755 0:0", followed by " empty" if it was empty
	OriginalParent    OriginalKind = "parent"    // a parent of a recorded directory; listed only if it did not exist
	OriginalSysctl    OriginalKind = "sysctl"    // the value; the name is the path below /proc/sys
	OriginalPackage   OriginalKind = "package"   // "installed"
	OriginalUnit      OriginalKind = "unit"      // "enabled active", as systemctl prints it
	OriginalUser      OriginalKind = "user"      // "there"
	OriginalGroup     OriginalKind = "group"     // "there"
	OriginalHostname  OriginalKind = "hostname"  // the machine's name
	OriginalSwap      OriginalKind = "swap"      // the devices in use
	OriginalLink      OriginalKind = "link"      // "there"; a network interface
)

// Original is the state of one item on a host before kinstall first changed it.
type Original struct {
	Kind  OriginalKind
	Name  string
	Value string // OriginalAbsent if the item did not exist
}

// OriginalAbsent is the Value of an item that did not exist.
const OriginalAbsent = "none"

// Absent reports whether the item did not exist before installation. If the item exists
// now, it was created by kinstall or by software that kinstall installed.
func (o Original) Absent() bool { return o.Value == OriginalAbsent }

// WasEmpty reports whether the item was an empty directory, such as the mount point of a disk for
// etcd.
func (o Original) WasEmpty() bool {
	return o.Kind == OriginalDirectory && strings.HasSuffix(o.Value, " empty")
}

// ParseOriginals parses the content of the file at OriginalsPath. It skips duplicate lines. It also
// skips lines in an unknown format, which a newer kinstall may have written.
func ParseOriginals(list []byte) []Original {
	var all []Original
	for line := range strings.Lines(string(list)) {
		parts := strings.SplitN(strings.TrimSuffix(line, "\n"), "\t", 3)
		if len(parts) != 3 || parts[1] == "" {
			continue
		}
		o := Original{OriginalKind(parts[0]), parts[1], parts[2]}
		if !slices.Contains(all, o) {
			all = append(all, o)
		}
	}
	return all
}
