package sshtest

import "testing"

// A goroutine of a test may call Freeze while the test's cleanup closes the server. Close would
// then wait forever for the frozen connections.
func TestFreezeAfterClose(t *testing.T) {
	s := New(t, Options{})
	s.Close()
	s.Freeze()
	if s.faults.frozen != nil {
		t.Error("the network of a closed server is frozen")
	}
}
