package provision

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
)

// traced are the commands before each of which a script that changes a host can be
// stopped. Shell functions of these names stand in front of them.
var traced = []string{"base64", "cat", "chmod", "chown", "cp", "install", "ln", "mkdir", "mktemp", "mv", "openssl", "rm", "sha256sum", "sync", "timeout"}

// failpoints are the boundaries between the commands of all scripts that change
// hosts. Those of one host are counted, in the order in which they are come to. At one
// of them a fault is brought about, while the script waits.
type failpoints struct {
	on    *testHost
	at    int // the number of the boundary, from 1; 0 for none
	fault func(h *testHost)
	// look, if set, is called at each boundary.
	look func()

	mu       sync.Mutex
	passed   int
	commands []string // what comes after each boundary
	scripts  map[*exec.Cmd]*script
	overlaps int // scripts that began while those of another lock ran
}

// script is one that runs on a host.
type script struct {
	on    *testHost
	token string // of its lock; "" for one that changes nothing
	pid   int    // of its process group, 0 while it is being started
	begun bool   // it is past the look at its lock
}

// where names a boundary that was passed.
func (f *failpoints) where(n int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n < 1 || n > len(f.commands) {
		return "no such boundary"
	}
	return f.commands[n-1]
}

// count is how many boundaries were passed.
func (f *failpoints) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.passed
}

// watch prepares a command that will run a script: it returns the script with
// boundaries in it, if it is one that changes the host, and what is to be called
// when the command has ended.
func (f *failpoints) watch(h *testHost, cmd *exec.Cmd, text string) (string, func()) {
	const fence = "trap - HUP INT TERM\n" // behind it, the script itself begins
	before, behind, changes := strings.Cut(text, fence)
	s := &script{on: h}
	if changes {
		_, token, _ := strings.Cut(before, `"$kinstall_token" != `)
		s.token, _, _ = strings.Cut(token, " ]")
	}
	f.mu.Lock()
	if f.scripts == nil {
		f.scripts = map[*exec.Cmd]*script{}
	}
	f.scripts[cmd] = s
	f.mu.Unlock()
	ended := func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.scripts, cmd)
	}
	if !changes {
		return text, ended
	}
	asked, ask, err := os.Pipe()
	if err != nil {
		return "exit 1\n", ended
	}
	answers, answer, err := os.Pipe()
	if err != nil {
		return "exit 1\n", ended
	}
	cmd.ExtraFiles = []*os.File{ask, answers} // descriptors 3 and 4
	var b strings.Builder
	b.WriteString("boundary() { echo \"$*\" >&3; IFS= read -r go_on <&4 || exit 1; }\n")
	for _, name := range traced {
		run := "command " + name + ` "$@"`
		if name == "sync" { // whose disks are in memory
			run = ":"
		}
		b.WriteString(name + "() { boundary " + name + ` "$@"; ` + run + "; }\n")
	}
	b.WriteString("boundary\n")
	done := make(chan struct{})
	go func() {
		defer close(done)
		lines := bufio.NewScanner(asked)
		for lines.Scan() {
			if command := lines.Text(); command == "" {
				f.begin(s)
			} else {
				f.pass(h, command)
			}
			if _, err := io.WriteString(answer, "go on\n"); err != nil {
				return
			}
		}
	}()
	return before + fence + b.String() + behind, func() {
		ask.Close()
		answers.Close()
		<-done // what the script left running has ended, too
		asked.Close()
		answer.Close()
		ended()
	}
}

// begin is called when a script that changes a host is past the look at its lock.
func (f *failpoints) begin(s *script) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.begun = true
	for _, other := range f.scripts {
		if other.begun && other.token != s.token && other.runs() {
			f.overlaps++
			return
		}
	}
}

// runs reports whether a script has not ended, whoever has taken note of that.
func (s *script) runs() bool {
	if s.pid == 0 {
		return true
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid))
	return err == nil && !bytes.Contains(stat, []byte(") Z "))
}

// started is called when the command runs.
func (f *failpoints) started(cmd *exec.Cmd) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scripts[cmd].pid = cmd.Process.Pid
}

// pass is called when a script has come to a boundary.
func (f *failpoints) pass(h *testHost, command string) {
	if h.node != "" {
		h.kubelet()
	}
	here := false
	f.mu.Lock()
	if h == f.on {
		f.passed++
		f.commands = append(f.commands, strings.ReplaceAll(command, h.dir, ""))
		here = f.passed == f.at
	}
	f.mu.Unlock()
	if f.look != nil {
		f.look()
	}
	if here {
		f.fault(h)
	}
}

// postpone has the fault come about at the next boundary.
func (f *failpoints) postpone() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at = f.passed + 1
}

// disarm has no fault come about any more.
func (f *failpoints) disarm() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at = 0
}

// cutPower ends all that runs on a host.
func (f *failpoints) cutPower(h *testHost) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.scripts {
		if s.on == h && s.pid != 0 {
			_ = syscall.Kill(-s.pid, syscall.SIGKILL)
		}
	}
}
