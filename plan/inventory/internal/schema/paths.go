package schema

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// Env holds the base directories of local paths.
type Env struct {
	Dir  string // the absolute directory of the inventory file
	Home string // the user's home directory; "" if unknown
}

// ResolvePath makes a local path absolute. "~" is the home directory, and relative paths start at
// the inventory's directory.
func (e Env) ResolvePath(s string) (string, *problem.Problem) {
	if f := localPath(s); f != nil {
		return "", f
	}
	switch {
	case s == "~" || strings.HasPrefix(s, "~/"):
		if e.Home == "" {
			return "", problem.InvalidPath.New("%s can't be expanded: the home directory is not known.", problem.Quote(s)).
				Advise("Write an absolute path, or set HOME.")
		}
		return filepath.Join(e.Home, s[1:]), nil
	case strings.HasPrefix(s, "~"):
		return "", problem.InvalidPath.New("%s names another user's home, which is not expanded.", problem.Quote(s)).
			Advise("Write an absolute path.")
	case filepath.IsAbs(s):
		return filepath.Clean(s), nil
	default:
		return filepath.Join(e.Dir, s), nil
	}
}

func localPath(s string) *problem.Problem {
	if s == "" {
		return problem.InvalidPath.New("The path is empty.")
	}
	if f := AnyText(s); f != nil {
		return problem.InvalidPath.New("%s", f.Detail)
	}
	return nil
}

// FilePath returns the attribute type for a local path, which it makes absolute.
func FilePath() Kind { return Parsed("path", Env.ResolvePath) }

// SinglePath is like FilePath, but stores a list with one element.
func SinglePath() Kind { return Single("path", Env.ResolvePath) }

// PathList returns the attribute type for a list of local paths.
func PathList() Kind { return ListOf("paths", false, Env.ResolvePath) }

// PathMap returns the attribute type for a map whose values are local paths.
func PathMap(name string, key Grammar) Kind { return MapOf(name, key, false, Env.ResolvePath) }

// ImageMap returns the attribute type for a map from image names to local archives.
func ImageMap() Kind { return PathMap("map of images", ImageReference) }

// hostPathForm limits paths on hosts to characters that need no quoting in units, manifests and
// scripts.
var hostPathForm = regexp.MustCompile(`^(/[A-Za-z0-9._@+-]+)+$`)

// HostPath accepts a clean absolute path on the hosts that needs no quoting.
func HostPath(s string) *problem.Problem {
	switch {
	case !strings.HasPrefix(s, "/"):
		return problem.InvalidPath.New("%s is not an absolute path.", problem.Quote(s))
	case len(s) > 255 || !hostPathForm.MatchString(s) || path.Clean(s) != s:
		return problem.InvalidPath.New("%s is not a clean path of letters, digits and any of . _ @ + - between single slashes.", problem.Quote(s))
	}
	return nil
}

// DataDirectory returns a validator for a service's data directory. The directory must be dedicated
// to that service, because kinstall changes its owner and mode. The argument is the name of the
// service's default directory below /var/lib, such as "etcd".
func DataDirectory(own string) Grammar {
	return func(s string) *problem.Problem {
		if f := HostPath(s); f != nil {
			return f
		}
		taken := func(format string, args ...any) *problem.Problem {
			return problem.InvalidPath.New(format, args...).Advise("Use a dedicated directory, like \"/var/lib/%s\" or \"/srv/%s\".", own, own)
		}
		if InTree(s, "/var/lib/"+own) {
			return nil
		}
		for _, tree := range systemTrees() {
			if InTree(s, tree) {
				return taken("%s is reserved: %s belongs to the system or to another component.", problem.Quote(s), tree)
			}
		}
		if strings.Count(s, "/") < 2 || slices.Contains([]string{"/var/lib", "/var/local", "/var/opt"}, s) || path.Dir(s) == "/home" {
			return taken("%s is a system directory.", problem.Quote(s))
		}
		return nil
	}
}

// InTree reports whether the clean path s is the given directory or is below it.
func InTree(s, tree string) bool {
	return s == tree || strings.HasPrefix(s, tree+"/")
}

// systemTrees lists the directories that can't hold a service's data. They belong to the
// distribution (by the Filesystem Hierarchy Standard), are cleared on reboot, or belong to
// components that kinstall installs.
func systemTrees() []string {
	return []string{
		"/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/lost+found", "/proc", "/root", "/run", "/sbin", "/snap", "/sys", "/tmp", "/usr",
		"/var/backups", "/var/cache", "/var/lock", "/var/log", "/var/mail", "/var/run", "/var/spool", "/var/tmp",
		"/opt/cni", "/opt/containerd", "/var/lib/cni", "/var/lib/containerd", "/var/lib/docker", "/var/lib/etcd", "/var/lib/kinstall", "/var/lib/kubelet",
	}
}
