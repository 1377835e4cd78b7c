package inventory

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// env holds the base directories of local paths.
type env struct {
	dir  string // the absolute directory of the inventory file
	home string // the user's home directory; "" if unknown
}

// resolvePath makes a local path absolute. "~" is the home directory, and relative paths start at
// the inventory's directory.
func (e env) resolvePath(s string) (string, *problem) {
	if f := localPath(s); f != nil {
		return "", f
	}
	switch {
	case s == "~" || strings.HasPrefix(s, "~/"):
		if e.home == "" {
			return "", problemf(invalidPath, "%s can't be expanded: the home directory is not known.", quote(s)).
				advise("Write an absolute path, or set HOME.")
		}
		return filepath.Join(e.home, s[1:]), nil
	case strings.HasPrefix(s, "~"):
		return "", problemf(invalidPath, "%s names another user's home, which is not expanded.", quote(s)).
			advise("Write an absolute path.")
	case filepath.IsAbs(s):
		return filepath.Clean(s), nil
	default:
		return filepath.Join(e.dir, s), nil
	}
}

func localPath(s string) *problem {
	if s == "" {
		return problemf(invalidPath, "The path is empty.")
	}
	if f := anyText(s); f != nil {
		return problemf(invalidPath, "%s", f.Detail)
	}
	return nil
}

func filePath() kind { return written("path", env.resolvePath) }

func singlePath() kind { return single("path", env.resolvePath) }

func pathList() kind { return listOf("paths", false, env.resolvePath) }

// pathMap returns the attribute type for a map whose values are local paths.
func pathMap(name string, key grammar) kind { return mapOf(name, key, false, env.resolvePath) }

func imageMap() kind { return pathMap("map of images", imageReference) }

// hostPathForm limits paths on hosts to characters that need no quoting in units, manifests and
// scripts.
var hostPathForm = regexp.MustCompile(`^(/[A-Za-z0-9._@+-]+)+$`)

// hostPath accepts a clean absolute path on the hosts that needs no quoting.
func hostPath(s string) *problem {
	switch {
	case !strings.HasPrefix(s, "/"):
		return problemf(invalidPath, "%s is not an absolute path.", quote(s))
	case len(s) > 255 || !hostPathForm.MatchString(s) || path.Clean(s) != s:
		return problemf(invalidPath, "%s is not a clean path of letters, digits and any of . _ @ + - between single slashes.", quote(s))
	}
	return nil
}

// dataDirectory returns a validator for a service's data directory. The directory must be dedicated
// to that service, because kinstall changes its owner and mode. The argument is the name of the
// service's default directory below /var/lib, such as "etcd".
func dataDirectory(own string) grammar {
	return func(s string) *problem {
		if f := hostPath(s); f != nil {
			return f
		}
		taken := func(format string, args ...any) *problem {
			return problemf(invalidPath, format, args...).advise("Use a dedicated directory, like \"/var/lib/%s\" or \"/srv/%s\".", own, own)
		}
		if inTree(s, "/var/lib/"+own) {
			return nil
		}
		for _, tree := range systemTrees() {
			if inTree(s, tree) {
				return taken("%s is reserved: %s belongs to the system or to another component.", quote(s), tree)
			}
		}
		if strings.Count(s, "/") < 2 || slices.Contains([]string{"/var/lib", "/var/local", "/var/opt"}, s) || path.Dir(s) == "/home" {
			return taken("%s is a system directory.", quote(s))
		}
		return nil
	}
}

// inTree reports whether the clean path s is the given directory or is below it.
func inTree(s, tree string) bool {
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
