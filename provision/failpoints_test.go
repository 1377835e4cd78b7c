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

// The variable traced lists the commands before which the test can pause a script to inject a
// fault. The test wraps each of these commands in a shell function of the same name.
var traced = []string{"base64", "cat", "chmod", "chown", "cp", "install", "ln", "mkdir", "mktemp", "mv", "openssl", "rm", "sha256sum", "sync", "timeout"}

// failpoints injects a fault into a script that changes a host. A position between two commands of
// a script is called a boundary, and the boundaries on one host are numbered in the order in which
// they are reached. At the chosen boundary, the script pauses while the fault is injected.
type failpoints struct {
	on    *testHost
	at    int // number of the boundary, from 1; 0 for none
	fault func(h *testHost)
	// The function look, if set, is called at each boundary.
	look func()

	mu       sync.Mutex
	passed   int
	commands []string // the command after each boundary
	scripts  map[*exec.Cmd]*script
	overlaps int // number of scripts that started while a script of another apply was still running
}

// script is a script that is running on a host.
type script struct {
	on    *testHost
	token string // the lock's token; "" for a read-only script
	pid   int    // ID of its process group; 0 while the script is being started
	begun bool   // the script has passed the lock check
}

// The method where describes boundary number n for a failure message.
func (f *failpoints) where(n int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n < 1 || n > len(f.commands) {
		return "no such boundary"
	}
	return f.commands[n-1]
}

// count returns the number of boundaries passed.
func (f *failpoints) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.passed
}

// watch rewrites a script that changes the host, so that the script pauses before each command in
// the list "traced". It returns the new script and a function to call when the script has ended.
func (f *failpoints) watch(h *testHost, cmd *exec.Cmd, text string) (string, func()) {
	const fence = "trap - HUP INT TERM\n" // this line ends the lock check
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
		if name == "sync" { // skip sync: the test's disks are in memory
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
		<-done // wait for the script's background processes too
		asked.Close()
		answer.Close()
		ended()
	}
}

// The method begin is called when a script has passed the lock check. It counts an overlap if a
// script of another apply is still running.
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

// The method runs reports whether a script's process is still alive.
func (s *script) runs() bool {
	if s.pid == 0 {
		return true
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid))
	return err == nil && !bytes.Contains(stat, []byte(") Z "))
}

// The method started records the process ID of a script after its command has started.
func (f *failpoints) started(cmd *exec.Cmd) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scripts[cmd].pid = cmd.Process.Pid
}

// The method pass is called when a script reaches a boundary between two commands. If it is the
// chosen boundary, pass injects the fault.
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

// postpone moves the fault to the next boundary.
func (f *failpoints) postpone() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at = f.passed + 1
}

// disarm cancels the fault.
func (f *failpoints) disarm() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at = 0
}

// cutPower kills all scripts on a host.
func (f *failpoints) cutPower(h *testHost) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.scripts {
		if s.on == h && s.pid != 0 {
			_ = syscall.Kill(-s.pid, syscall.SIGKILL)
		}
	}
}
