package provision

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/service"
)

// To make the kubelet start a new static pod at once, kinstall moves the new manifest out of the
// manifest directory and back. It must do so only after the old pod is gone, and the manifest must
// be in place at the end.
func TestReplacePod(t *testing.T) {
	const uid = "pod38f99970bfda0ef97e052486fdade2d6"
	for _, c := range []struct {
		name    string
		process string // content of /proc/PID/cgroup; "" if there is no such process
		cgroup  string // the pod's cgroup, below /sys/fs/cgroup
		want    string // the expected operations on the manifest
	}{
		{"no pod before", "", "", "placed\n"},
		{"cgroups of both versions", "4:memory:/kubepods/burstable/" + uid + "/c0ffee\n0::/init.scope\n", "memory/kubepods/burstable/" + uid, "placed\ngone\ntaken\nrestored\n"},
		{"several controllers in one", "4:cpu,cpuacct:/kubepods/burstable/" + uid + "/c0ffee\n", "cpu,cpuacct/kubepods/burstable/" + uid, "placed\ngone\ntaken\nrestored\n"},
		{"cgroups of version 2, by systemd", "0::/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-" + uid + ".slice/cri-containerd-c0ffee.scope\n",
			"kubepods.slice/kubepods-burstable.slice/kubepods-burstable-" + uid + ".slice", "placed\ngone\ntaken\nrestored\n"},
		{"a program outside of any pod", "0::/system.slice/kube-apiserver.service\n", "system.slice", "placed\n"},
		{"a pod of another machine's kubelet", "0::/kubepods/burstable/pod0000/c0ffee\n", "kubepods/burstable/pod0000", "placed\n"},
		{"a cgroup that is not to be found", "0::/kubepods/burstable/" + uid + "/c0ffee\n", "", "placed\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			write := func(name, content string, mode os.FileMode) string {
				t.Helper()
				file := filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(content), mode); err != nil {
					t.Fatal(err)
				}
				return file
			}
			pod := resource.StaticPod{Name: "kube-apiserver", Path: write("etc/kubernetes/manifests/kube-apiserver.yaml", "old", 0o600)}
			cgroup := filepath.Join(dir, "sys/fs/cgroup", c.cgroup)
			write("bin/pidof", "#!/bin/sh\n[ \"$1\" = kube-apiserver ] && echo 42 4711 || exit 1\n", 0o755)
			write("var/log/pods/kube-system_kube-apiserver-emei_"+strings.TrimPrefix(uid, "pod")+"/kube-apiserver/0.log", "", 0o600)
			write("var/log/pods/kube-system_kube-apiserver-emei_older/kube-apiserver/0.log", "", 0o600)
			if c.process == "" {
				write("bin/pidof", "#!/bin/sh\nexit 1\n", 0o755)
			} else {
				write("proc/4711/cgroup", c.process, 0o600)
			}
			if c.cgroup != "" {
				write("sys/fs/cgroup/"+c.cgroup+"/../other", "", 0o600)
				if err := os.MkdirAll(cgroup, 0o755); err != nil {
					t.Fatal(err)
				}
			}
			journal := filepath.Join(dir, "journal")
			// The fake sleep removes the cgroup, so the old pod ends while the script waits for it.
			write("bin/sleep", "#!/bin/sh\nrmdir "+cgroup+" && echo gone >>"+journal+"\n", 0o755)
			write("bin/mv", `#!/bin/sh
case $3 in */.kinstall.*) echo restored ;; *) echo taken ;; esac >>`+journal+`
exec /bin/mv "$@"
`, 0o755)
			script := fleet.ScriptHeader + service.FindOldPodScript(pod, dir) + "echo new > " + pod.Path + "; echo placed >>" + journal + "\n" + service.ReplacePodScript(pod)
			command := exec.CommandContext(t.Context(), "/bin/sh")
			command.Stdin = strings.NewReader(script)
			command.Env = []string{"PATH=" + filepath.Join(dir, "bin") + ":" + os.Getenv("PATH"), "kinstall_token=ABCDEFGHIJKL"}
			begin := time.Now()
			if out, err := command.CombinedOutput(); err != nil || len(out) > 0 {
				t.Fatalf("%v after %s: %s", err, time.Since(begin), out)
			}
			done, err := os.ReadFile(journal)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, string(done)); diff != "" {
				t.Errorf("done (-want +got):\n%s", diff)
			}
			if content, err := os.ReadFile(pod.Path); err != nil || string(content) != "new\n" {
				t.Errorf("the manifest is %q, %v", content, err)
			}
			if left, _ := filepath.Glob(filepath.Join(dir, "etc/kubernetes/manifests/.kinstall*")); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

// The manifest briefly has a temporary name while its pod is replaced. If the host loses power at
// that moment, the next run removes the temporary file.
func TestReplacePodLosesPower(t *testing.T) {
	dir := t.TempDir()
	pod := resource.StaticPod{Name: "kube-apiserver", Path: filepath.Join(dir, "kube-apiserver.yaml")}
	if err := os.WriteFile(pod.Path, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(token, script string) error {
		command := exec.CommandContext(t.Context(), "/bin/sh")
		command.Stdin = strings.NewReader(fleet.ScriptHeader + script)
		command.Env = []string{"PATH=" + os.Getenv("PATH"), "kinstall_token=" + token}
		return command.Run()
	}
	const cut = "mv() { command mv \"$@\"; kill -KILL $$; }\n"
	if err := run("ABCDEFGHIJKL", cut+"pod=/nowhere\n"+service.ReplacePodScript(pod)); err == nil {
		t.Fatal("the script was not killed")
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 || left[0].Name() == filepath.Base(pod.Path) {
		t.Fatalf("after the power cut there is %v", left)
	}
	if err := run("MNOPQRSTUVWX", "temporary "+dir+"; rm -- \"$made\"\n"); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// Restarting a static pod stops only the process that the plan saw, and waits for that process to
// exit.
func TestRestartPod(t *testing.T) {
	program := exec.CommandContext(t.Context(), "sleep", "600")
	if err := program.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = program.Wait() // returns an error, because the process was killed
		close(ended)
	}()
	pid := strconv.Itoa(program.Process.Pid)
	run := func(running string) {
		t.Helper()
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "pidof"), []byte("#!/bin/sh\n[ \"$1\" = kube-scheduler ] && echo "+running+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		command := exec.CommandContext(t.Context(), "/bin/sh")
		command.Stdin = strings.NewReader(fleet.ScriptHeader + service.RestartPodScript(resource.StaticPod{Name: "kube-scheduler"}, pid))
		command.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "kinstall_token=ABCDEFGHIJKL"}
		if out, err := command.CombinedOutput(); err != nil || len(out) > 0 {
			t.Fatalf("%v: %s", err, out)
		}
	}
	run("1" + pid)
	select {
	case <-ended:
		t.Fatal("another process was ended")
	default:
	}
	run("1 " + pid)
	if err := program.Process.Signal(syscall.Signal(0)); err == nil {
		t.Error("the end of the process was not waited for")
	}
}

// Before a kubelet of another minor version starts, the old kubelet and then the control-plane pods
// stop. The script waits for the pods, and leaves other pods running.
func TestStopControlPlane(t *testing.T) {
	if script := service.StopControlPlaneScript(&plan.Step{Rollout: &plan.Rollout{}}, ""); script != "" {
		t.Errorf("an ordinary restart stops pods:\n%s", script)
	}
	dir := t.TempDir()
	journal := filepath.Join(dir, "journal")
	write := func(name, content string) {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	write("bin/systemctl", "#!/bin/sh\necho \"$*\" >>"+journal+"\n")
	write("bin/pidof", "#!/bin/sh\ncat "+dir+"/pids/$1\n")
	for _, name := range []string{"kube-apiserver", "kube-scheduler", "coredns"} {
		procs := "sys/fs/cgroup/kubepods/pod" + name + "/c0ffee/cgroup.procs"
		// The process needs a moment to shut down, and then leaves its cgroup.
		pod := exec.CommandContext(t.Context(), "/bin/sh", "-c",
			`trap 'sleep 0.3; echo pod stopped >>"$1"; : >"$2"; exit' TERM; echo ready; while :; do sleep 0.1; done`, "sh", journal, filepath.Join(dir, procs))
		ready, err := pod.StdoutPipe()
		if err = errors.Join(err, pod.Start()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = pod.Wait() }) // the end of the test kills the process
		if _, err := ready.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		pid := strconv.Itoa(pod.Process.Pid)
		write("pids/"+name, pid)
		write(procs, pid+"\n")
		write("proc/"+pid+"/cgroup", "0::/kubepods/pod"+name+"/c0ffee\n")
		write("var/log/pods/kube-system_"+name+"-emei_"+name+"/0.log", "")
	}
	step := &plan.Step{Rollout: &plan.Rollout{After: []resource.Check{{Kind: resource.CheckTakenUp}}}}
	command := exec.CommandContext(t.Context(), "/bin/sh")
	command.Stdin = strings.NewReader(fleet.ScriptHeader + service.StopControlPlaneScript(step, dir) + "systemctl restart kubelet.service\n")
	command.Env = []string{"PATH=" + filepath.Join(dir, "bin") + ":" + os.Getenv("PATH"), "kinstall_token=ABCDEFGHIJKL"}
	if out, err := command.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("%v: %s", err, out)
	}
	done, err := os.ReadFile(journal)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff("stop kubelet.service\npod stopped\npod stopped\nrestart kubelet.service\n", string(done)); diff != "" {
		t.Errorf("done (-want +got):\n%s", diff)
	}
}

// If a static pod has the right manifest but is not running, every plan has a step for it. Applying
// that step writes and records nothing.
func TestCheckWritesNothing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	pod := resource.StaticPod{Name: "kinstall-test-pod", Node: "shaolin", Path: "/etc/kubernetes/manifests/kinstall-test-pod.yaml", Manifest: "kind: Pod\n"}
	id := f.step("shaolin", pod)
	if diff := cmp.Diff(map[plan.StepID]resource.Action{id: resource.Create}, changes(f.survey(t))); diff != "" {
		t.Fatalf("first plan (-want +got):\n%s", diff)
	}
	f.mustApply(t, f.survey(t))
	host := f.hosts["shaolin"]
	state := host.stateFile(t)
	for range 2 {
		delta := f.survey(t)
		if diff := cmp.Diff(map[plan.StepID]resource.Action{id: resource.Verify}, changes(delta)); diff != "" {
			t.Fatalf("a pod that does not run (-want +got):\n%s", diff)
		}
		before := len(host.ran())
		report := f.mustApply(t, delta)
		if report.Count(Finished) != 1 {
			t.Errorf("outcomes %v", outcomes(report))
		}
		for _, script := range host.ran()[before:] {
			if strings.Contains(script, pod.Path) {
				t.Errorf("a check wrote to the host:\n%s", script)
			}
		}
		if diff := cmp.Diff(state, host.stateFile(t)); diff != "" {
			t.Errorf("a check was recorded (-before +after):\n%s", diff)
		}
	}
}
