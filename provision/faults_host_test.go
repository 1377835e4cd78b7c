package provision

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/rollback"
)

// Each simulated host runs two services, which these tests call members: a systemd unit and a
// static pod.
const (
	memberUnit  = "member.service"
	faultPod    = "kube-apiserver"
	podManifest = plan.ManifestDirectory + "/" + faultPod + ".yaml"
)

// memberFiles lists the files that each simulated service reads. A service counts as installed only
// if its first file exists.
var memberFiles = map[string][]string{
	memberUnit: {"/etc/member.env", "/usr/bin/member", "/etc/tls.crt"},
	faultPod:   {podManifest, "/etc/tls.crt"},
}

// onDisk returns the concatenated content of the files that a simulated service reads.
func (h *testHost) onDisk(member string) []byte {
	var all []byte
	for i, file := range memberFiles[member] {
		content, err := os.ReadFile(h.path(file))
		if err != nil && i == 0 {
			return nil
		}
		all = append(all, content...)
	}
	return all
}

// The method seen returns the path of a file that records a service's last healthy configuration.
// The file is outside the simulated host, because the host's disk may be full or lose power.
func (h *testHost) seen(member string) string { return h.dir + "." + member }

func (h *testHost) noteSeen(member string) error {
	file := h.seen(member)
	if err := os.WriteFile(file+".new", h.onDisk(member), 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// The method away reports whether a service is in the middle of an update: its current files have
// not passed a health check yet.
func (h *testHost) away(member string) bool {
	seen, _ := os.ReadFile(h.seen(member))
	return !bytes.Equal(seen, h.onDisk(member))
}

// podPaths returns a replacer that rewrites the paths of pod logs, processes and cgroups in a
// script to those of the simulated kubelet.
func (h *testHost) podPaths() *strings.Replacer {
	return strings.NewReplacer(
		"pod_logs=/var/log/pods", "pod_logs="+h.path("/run/kubelet/logs"), "/var/log/pods/*", h.path("/run/kubelet/logs/*"),
		"processes=/proc", "processes="+h.path("/run/kubelet/processes"), `/proc/"$old"`, h.path(`/run/kubelet/processes/"$old"`),
		"/sys/fs/cgroup/", h.path("/run/kubelet/cgroups/"),
	)
}

// pidof is a fake pidof command that lists the simulated kubelet's processes.
const pidof = `ls "$HOST/run/kubelet/processes"` + "\n"

// The method kubelet simulates one immediate kubelet sync. It stops pods whose manifest was removed
// or changed, and starts a pod for each manifest. A pod has only what kinstall inspects: a log
// directory, a process and a cgroup.
func (h *testHost) kubelet() {
	h.pods.Lock()
	defer h.pods.Unlock()
	wanted := map[string]string{} // names of pods, by UID
	manifests, _ := os.ReadDir(h.path(plan.ManifestDirectory))
	for _, manifest := range manifests {
		content, err := os.ReadFile(h.path(plan.ManifestDirectory + "/" + manifest.Name()))
		if name, is := strings.CutSuffix(manifest.Name(), ".yaml"); is && err == nil {
			wanted[resource.SHA256(content)[:32]] = name
		}
	}
	parts := func(uid string) (cgroup, process, logs string) {
		pid, _ := strconv.ParseUint(uid[:4], 16, 32)
		return h.path("/run/kubelet/cgroups/kubepods/pod" + uid), h.path(fmt.Sprintf("/run/kubelet/processes/%d", pid+2)), h.path("/run/kubelet/logs/kube-system_" + faultPod + "-" + h.node + "_" + uid)
	}
	running, _ := os.ReadDir(h.path("/run/kubelet/cgroups/kubepods"))
	for _, pod := range running {
		uid := strings.TrimPrefix(pod.Name(), "pod")
		if wanted[uid] != "" {
			delete(wanted, uid)
			continue
		}
		cgroup, process, logs := parts(uid)
		for _, dir := range []string{process, logs, cgroup} {
			_ = os.RemoveAll(dir)
		}
	}
	for uid, name := range wanted {
		cgroup, process, logs := parts(uid)
		for _, dir := range []string{process, logs + "/" + name, cgroup} {
			_ = os.MkdirAll(dir, 0o755)
		}
		_ = os.WriteFile(logs+"/"+name+"/0.log", []byte("it runs\n"), 0o600)
		_ = os.WriteFile(process+"/cgroup", []byte("0::/kubepods/pod"+uid+"/container\n"), 0o600)
		// In /proc/PID/stat, field 22 is the start time of the process.
		_ = os.WriteFile(process+"/stat", []byte(filepath.Base(process)+" ("+name+") S"+strings.Repeat(" 0", 18)+" 100\n"), 0o600)
	}
}

// diskSize is the size of a host's disk, in bytes.
const diskSize = 8 << 20

// ownDisk moves a host's files to separate file systems, one for its disk and one for /run, so that
// faults can affect this host's disk alone.
func (h *testHost) ownDisk(t *testing.T) {
	t.Helper()
	before := t.TempDir()
	copyTree(t, h.dir, before)
	for _, at := range []string{h.dir, h.path("/run")} {
		if err := os.MkdirAll(at, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := mountDisk(at); err != nil {
			t.Fatalf("a disk for a host: %v", err)
		}
		t.Cleanup(func() {
			if err := unix.Unmount(at, unix.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
	}
	copyTree(t, before, h.dir)
}

func mountDisk(at string) error {
	return unix.Mount("tmpfs", at, "tmpfs", 0, fmt.Sprintf("size=%d,mode=755", diskSize))
}

func copyTree(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-aT", from, to).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v\n%s", err, out)
	}
}

// boot simulates a boot after a power loss. /run is empty, and enabled units start with the files
// on disk.
func (h *testHost) boot(t *testing.T) {
	h.pods.Lock() // keep the simulated kubelet from running during the boot
	defer h.pods.Unlock()
	units, _ := os.ReadDir(h.path("/run/units"))
	// Replace the file system instead of emptying it: a killed script may still finish a system call.
	if err := errors.Join(unix.Unmount(h.path("/run"), unix.MNT_DETACH), mountDisk(h.path("/run")), os.Mkdir(h.path("/run/units"), 0o755)); err != nil {
		t.Error(err)
	}
	for _, unit := range units {
		config, _ := os.ReadFile(h.path("/etc/member.env"))
		program, _ := os.ReadFile(h.path("/usr/bin/member"))
		if err := os.WriteFile(h.path("/run/units/"+unit.Name()), append(config, program...), 0o644); err != nil {
			t.Error(err)
		}
	}
}

// tree returns the owner, mode and content of each file on a host. It omits details that vary
// between runs.
func (h *testHost) tree(t *testing.T) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.WalkDir(h.dir, func(p string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a running script removed it
		}
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(p, h.dir)
		if name == "/run" || name == "/bin" || name == rollback.BackupPath {
			return filepath.SkipDir
		}
		if name == "/journal" || name == "/timers" {
			return nil
		}
		if strings.HasPrefix(name, faultEtcdData+"/member.before-") { // skip the etcd data from before a restore, which keepsData checks
			return filepath.SkipDir
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		owner := info.Sys().(*syscall.Stat_t).Uid
		text := fmt.Sprintf("%s %d", info.Mode(), owner)
		if info.Mode().IsRegular() && !strings.Contains(name, "tls.") && !strings.HasPrefix(name, "/var/lib/kinstall/") && !strings.HasSuffix(name, ".wal") {
			content, err := os.ReadFile(p)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if err != nil {
				return err
			}
			if name == podManifest { // drop the manifest's last line: it is the digest of a certificate, which differs between runs
				content, _, _ = bytes.Cut(content, []byte("\n"))
			}
			text += " " + string(content)
		}
		found[name] = text
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	return found
}
