package sshtest

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"time"
)

// A Session is one command that a client has sent to a Misbehaviour. Mark is the random marker that
// package ssh sends before each script, and Script is the script's text.
type Session struct {
	Mark, Script   string
	Stdout, Stderr io.Writer
	// Done is closed when the client has closed the session, or the connection.
	Done <-chan struct{}
	// Drop ends the connection.
	Drop func()
}

// Begin writes s.Mark to standard output and standard error. This tells the client that the script
// has started.
func (s *Session) Begin() {
	_, _ = io.WriteString(s.Stdout, s.Mark+" 1\n")
	_, _ = io.WriteString(s.Stderr, s.Mark+"\n")
}

// A Misbehaviour answers exec requests in place of the shell. It returns the exit
// code, or NoStatus.
type Misbehaviour func(*Session) (code int)

// NoStatus ends a session without an exit status.
const NoStatus = -1

// Silent is a Misbehaviour that accepts the command and never responds.
func Silent(s *Session) int {
	<-s.Done
	return NoStatus
}

// SilentAfterMark is a Misbehaviour that signals the start of the script and then sends nothing
// more.
func SilentAfterMark(s *Session) int {
	s.Begin()
	return Silent(s)
}

// Drip returns a Misbehaviour that writes one byte at the given interval, forever.
func Drip(every time.Duration) Misbehaviour {
	return func(s *Session) int {
		s.Begin()
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				if _, err := io.WriteString(s.Stdout, "."); err != nil {
					return NoStatus
				}
			case <-s.Done:
				return NoStatus
			}
		}
	}
}

// Flood returns a Misbehaviour that writes endless output to standard output or standard error. If
// afterMark is true, it first signals that the script has started.
func Flood(toStderr, afterMark bool) Misbehaviour {
	return func(s *Session) int {
		if afterMark {
			s.Begin()
		}
		to := s.Stdout
		if toStderr {
			to = s.Stderr
		}
		block := []byte(strings.Repeat("all work and no play makes a dull host\n", 800))
		for {
			if _, err := to.Write(block); err != nil {
				return NoStatus
			}
		}
	}
}

// Say returns a Misbehaviour that responds with the given output and exit code.
func Say(stdout, stderr string, code int) Misbehaviour {
	out, errOut := []byte(stdout), []byte(stderr)
	return func(s *Session) int {
		s.Begin()
		_, _ = s.Stderr.Write(errOut)
		_, _ = s.Stdout.Write(out)
		return code
	}
}

// DropAfter returns a Misbehaviour that writes the given standard output and then drops the
// connection.
func DropAfter(stdout string) Misbehaviour {
	out := []byte(stdout)
	return func(s *Session) int {
		s.Begin()
		_, _ = s.Stdout.Write(out)
		s.Drop()
		return NoStatus
	}
}

// readSession reads the random marker and the script that package ssh sends on standard input. It
// discards the payload that follows.
func readSession(stdin io.Reader) (mark, script string, err error) {
	in := bufio.NewReader(stdin)
	header, err := in.ReadString('\n')
	if err != nil {
		return "", "", err
	}
	var size, payload int
	if _, err := fmt.Sscanf(header, "%s %d %d\n", &mark, &size, &payload); err != nil {
		return "", "", err
	}
	text := make([]byte, size)
	if _, err := io.ReadFull(in, text); err != nil {
		return "", "", err
	}
	go func() { _, _ = io.Copy(io.Discard, in) }()
	return mark, string(text), nil
}
