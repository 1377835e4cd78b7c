package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// cgroupName is the parent cgroup of all labs.
const cgroupName = "kinstall-lab"

// hierarchy is a mounted cgroup hierarchy and the caller's cgroup in it.
type hierarchy struct {
	Mount       string // mount point
	Path        string // directory of the caller's own cgroup
	Controllers string // v1: as in /proc/PID/cgroup, e.g. "cpu,cpuacct" or "name=systemd"; v2: empty
	V2          bool
}

// hierarchies lists the mounted hierarchies, v1 and v2.
func hierarchies() ([]hierarchy, error) {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	return parseHierarchies(string(mounts), string(own))
}

// parseHierarchies joins /proc/self/mountinfo (proc_pid_mountinfo(5)) with
// /proc/self/cgroup (cgroups(7)).
func parseHierarchies(mountinfo, own string) ([]hierarchy, error) {
	paths := map[string]string{} // maps a list of controllers to the caller's cgroup
	for _, line := range strings.Split(strings.TrimSpace(own), "\n") {
		if parts := strings.SplitN(line, ":", 3); len(parts) == 3 {
			paths[parts[1]] = parts[2]
		}
	}
	var found []hierarchy
	seen := map[string]bool{}
	for _, line := range strings.Split(mountinfo, "\n") {
		before, after, ok := strings.Cut(line, " - ")
		left, right := strings.Fields(before), strings.Fields(after)
		if !ok || len(left) < 5 || len(right) < 3 {
			continue
		}
		h := hierarchy{Mount: left[4]}
		switch right[0] {
		case "cgroup2":
			h.V2 = true
		case "cgroup":
			// The mount options in the last field name the controllers of a v1 hierarchy.
			for controllers := range paths {
				if controllers != "" && containsAll(strings.Split(right[2], ","), strings.Split(controllers, ",")) {
					h.Controllers = controllers
				}
			}
			if h.Controllers == "" {
				continue
			}
		default:
			continue
		}
		if seen[h.Controllers] {
			continue // the same hierarchy is mounted twice
		}
		seen[h.Controllers] = true
		rel, err := filepath.Rel(left[3], paths[h.Controllers])
		if err != nil || strings.HasPrefix(rel, "..") {
			return nil, fmt.Errorf("cgroup hierarchy %s: the caller's cgroup %s is outside the mounted subtree (%s)", h.Mount, paths[h.Controllers], left[3])
		}
		h.Path = path.Join(h.Mount, rel)
		found = append(found, h)
	}
	// On a host with cgroup v2, ignore a v1 hierarchy that a program mounted for itself. Some VPN
	// clients do that with net_cls.
	if i := slices.IndexFunc(found, func(h hierarchy) bool { return h.V2 && h.Mount == "/sys/fs/cgroup" }); i >= 0 {
		return found[i : i+1], nil
	}
	slices.SortFunc(found, func(a, b hierarchy) int { return strings.Compare(a.Mount, b.Mount) })
	return found, nil
}

func containsAll(have, want []string) bool {
	for _, w := range want {
		if !slices.Contains(have, w) {
			return false
		}
	}
	return true
}

// The legacy function reports whether the host uses cgroup v1 for its resource controllers. It also
// returns true for the hybrid layout, in which cgroup v2 is mounted but has no controllers.
func legacy(hs []hierarchy) bool {
	return slices.ContainsFunc(hs, func(h hierarchy) bool { return !h.V2 })
}

// machineCgroups returns a machine's cgroup in each hierarchy. With cgroup v1, the machine's cgroup
// is below the caller's cgroup, so that the caller's limits apply to the lab. With only cgroup v2,
// it is below the root, because the caller's cgroup contains processes and therefore cannot
// delegate controllers.
func machineCgroups(hs []hierarchy, lab, machine string) []string {
	var dirs []string
	for _, h := range hs {
		parent := h.Path
		if h.V2 && !legacy(hs) {
			parent = h.Mount
		}
		dirs = append(dirs, path.Join(parent, cgroupName, lab, machine))
	}
	return dirs
}

// createCgroup creates dir and the lab's cgroups above it. If handDown is true, it enables the
// parents' cgroup v2 controllers for their children. In the hybrid layout, handDown is false: v2 is
// used only to find and kill processes, and the host's settings must stay unchanged.
func createCgroup(dir string, handDown bool) error {
	parent := path.Dir(dir)
	if strings.Contains(parent, "/"+cgroupName) { // the parent also belongs to the lab and may need to be set up first
		if err := createCgroup(parent, handDown); err != nil {
			return err
		}
	}
	// Ignore a controller that cannot be delegated, such as cpu with real-time processes.
	if controllers, err := os.ReadFile(path.Join(parent, "cgroup.controllers")); err == nil && handDown {
		for _, c := range strings.Fields(string(controllers)) {
			_ = os.WriteFile(path.Join(parent, "cgroup.subtree_control"), []byte("+"+c), 0)
		}
	}
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create cgroup: %w", err)
	}
	if path.Base(dir) == cgroupName {
		raiseWeight(dir)
	}
	if exists(path.Join(dir, "cgroup.controllers")) {
		return nil // cgroup v2
	}
	// With cgroup v1, no process can join a new cpuset until these two files have values, so copy
	// the values from the parent.
	for _, file := range []string{"cpuset.cpus", "cpuset.mems"} {
		own, err := os.ReadFile(path.Join(dir, file))
		if err != nil || strings.TrimSpace(string(own)) != "" {
			continue
		}
		value, err := os.ReadFile(path.Join(parent, file))
		if err != nil {
			return fmt.Errorf("create cgroup: %w", err)
		}
		if err := os.WriteFile(path.Join(dir, file), value, 0); err != nil {
			return fmt.Errorf("create cgroup: %w", err)
		}
	}
	return nil
}

// raiseWeight gives a cgroup four times the default processor weight. With the default, one busy
// terminal session gets as much processor time as all machines together, even at the lowest priority.
// A hierarchy without the cpu controller has neither file.
func raiseWeight(dir string) {
	for file, weight := range map[string]string{"cpu.shares": "4096", "cpu.weight": "400"} { // cgroup v1 and v2
		if file = path.Join(dir, file); exists(file) {
			_ = os.WriteFile(file, []byte(weight), 0) // the machines also run with the default
		}
	}
}

// cgroupPIDs returns the sorted, unique PIDs in the given cgroups and their descendants.
func cgroupPIDs(dirs []string) []int {
	found := map[int]bool{}
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error {
			if err != nil || d.Name() != "cgroup.procs" {
				return nil //nolint:nilerr // the tree may shrink while it is read
			}
			data, _ := os.ReadFile(file) //nolint:gosec // the kernel's own tree, it has no links
			for _, field := range strings.Fields(string(data)) {
				if pid, err := strconv.Atoi(field); err == nil && pid > 0 {
					found[pid] = true
				}
			}
			return nil
		})
	}
	pids := make([]int, 0, len(found))
	for pid := range found {
		pids = append(pids, pid)
	}
	slices.Sort(pids)
	return pids
}

// killCgroups kills every process in dirs and their descendants, and waits until all have exited.
// The error lists any survivors.
func killCgroups(ctx context.Context, dirs []string) error {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	var victims []process
	err := poll(ctx, 10*time.Millisecond, func() bool {
		for _, dir := range dirs {
			_ = os.WriteFile(path.Join(dir, "cgroup.kill"), []byte("1"), 0) // this file exists only with cgroup v2
		}
		for _, pid := range cgroupPIDs(dirs) {
			if _, start, err := procStat(pid); err == nil {
				p := process{pid, start}
				if !slices.Contains(victims, p) {
					victims = append(victims, p)
				}
				_ = p.signal(syscall.SIGKILL)
			}
		}
		// A process disappears from its cgroup before it releases its mounts, so wait until it is a
		// zombie.
		victims = slices.DeleteFunc(victims, func(p process) bool { return !p.alive() })
		return len(victims) == 0 && len(cgroupPIDs(dirs)) == 0
	})
	if err != nil {
		return fmt.Errorf("processes %v survive SIGKILL: %w", cgroupPIDs(dirs), err)
	}
	return nil
}

// removeCgroups removes dirs, their descendants, and the lab's parent cgroups if those are empty.
// The cgroups must contain no processes.
func removeCgroups(ctx context.Context, dirs []string) error {
	for _, dir := range dirs {
		var lastErr error
		// A cgroup stays busy for a moment after its last process exits.
		ctx, cancel := context.WithTimeout(ctx, killTimeout)
		err := poll(ctx, 10*time.Millisecond, func() bool {
			lastErr = removeCgroupTree(dir)
			return lastErr == nil
		})
		cancel()
		if err != nil {
			return fmt.Errorf("remove cgroup: %w", lastErr)
		}
		for parent := path.Dir(dir); strings.Contains(parent, "/"+cgroupName); parent = path.Dir(parent) {
			if os.Remove(parent) != nil {
				break // other machines or labs still use this parent cgroup
			}
		}
	}
	return nil
}

func removeCgroupTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeCgroupTree(path.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
