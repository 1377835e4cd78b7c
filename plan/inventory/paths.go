package inventory

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// env is what operator-side paths are resolved against.
type env struct {
	dir  string // of the inventory, absolute
	home string // "" when unknown
}

// resolvePath makes an operator-side path absolute: "~" is the home
// directory, everything else is relative to the inventory.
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

// pathMap is a map to files of the operator's machine.
func pathMap(name string, key grammar) kind { return mapOf(name, key, false, env.resolvePath) }

func imageMap() kind { return pathMap("map of images", imageReference) }

// hostPathForm keeps paths on hosts to what needs no quoting in units,
// manifests and scripts.
var hostPathForm = regexp.MustCompile(`^(/[A-Za-z0-9._@+-]+)+$`)

// hostPath is the path of a directory on the hosts, of characters that need no
// quoting.
func hostPath(s string) *problem {
	switch {
	case !strings.HasPrefix(s, "/"):
		return problemf(invalidPath, "%s is not an absolute path.", quote(s))
	case len(s) > 255 || !hostPathForm.MatchString(s) || path.Clean(s) != s:
		return problemf(invalidPath, "%s is not a clean path of letters, digits and any of . _ @ + - between single slashes.", quote(s))
	}
	return nil
}

// dataDirectory is a directory on the hosts for the data of one program alone,
// which becomes its own: owner and mode included. own is the program's usual
// place in /var/lib.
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

// inTree says that a clean path is that directory or lies below it.
func inTree(s, tree string) bool {
	return s == tree || strings.HasPrefix(s, tree+"/")
}

// systemTrees are the directories of the Filesystem Hierarchy Standard that are
// the distribution's with all that is in them, or don't outlive a reboot, and those of
// programs that kinstall installs.
func systemTrees() []string {
	return []string{
		"/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/lost+found", "/proc", "/root", "/run", "/sbin", "/snap", "/sys", "/tmp", "/usr",
		"/var/backups", "/var/cache", "/var/lock", "/var/log", "/var/mail", "/var/run", "/var/spool", "/var/tmp",
		"/opt/cni", "/opt/containerd", "/var/lib/cni", "/var/lib/containerd", "/var/lib/docker", "/var/lib/etcd", "/var/lib/kinstall", "/var/lib/kubelet",
	}
}
