package ssh

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
)

const (
	// defaultMaxOutput is the default limit for a command's standard output, in bytes.
	defaultMaxOutput = 1 << 20
	// maxLogin limits the bytes that login scripts and sudo may print before the script starts.
	maxLogin = 64 << 10
	// errorBytesPerEnd is how many bytes are kept from the beginning of standard error, and also
	// from its end. maxErrors limits how many bytes of standard error a host may send in total.
	errorBytesPerEnd = 32 << 10
	maxErrors        = 64 << 20
)

// An OutputError reports that a host was disconnected because it sent too much output. The
// command's effect is unknown.
type OutputError struct {
	Host, Op string
	Err      error // the limit that was exceeded
}

func (e *OutputError) Error() string {
	return fmt.Sprintf("%s: %s: %v, so it was disconnected", e.Host, e.Op, e.Err)
}

func (e *OutputError) Unwrap() error { return e.Err }

// Hint tells the user what to do.
func (e *OutputError) Hint() string {
	return "log in with ssh and check what the host prints: the output may come from login scripts, sudo, or a different program than the intended one"
}

// An output collects one stream of a command in bounded memory. It can be read while it is written.
type output struct {
	mark    string
	name    string
	max     int // limit for the script's own output, in bytes
	excess  func(error)
	tailing bool // keep only the beginning and the end of a long stream

	mu     sync.Mutex
	kept   []byte // the whole stream, or its beginning
	tail   []byte // the last bytes; at least errorBytesPerEnd if that many arrived
	total  int
	marked bool
	over   bool
	err    error // the limit that was exceeded
}

// newOutput returns a collector for standard output that keeps everything up to limit bytes. It
// calls the callback "excess" once if the limit is exceeded.
func newOutput(mark string, limit int, excess func(error)) *output {
	if limit <= 0 {
		limit = defaultMaxOutput
	}
	return &output{mark: mark, name: "standard output", max: limit, excess: excess}
}

// newErrorOutput returns a collector for standard error. It keeps only the beginning and the end of
// a long stream.
func newErrorOutput(mark string, excess func(error)) *output {
	return &output{mark: mark, name: "standard error", max: maxErrors, excess: excess, tailing: true}
}

// Write never fails, even after the limit is exceeded. An error would stop the SSH library from
// reading the stream, and unread data would pile up in the connection's buffers.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.over {
		return len(p), nil
	}
	o.total += len(p)
	o.keep(p)
	if !o.marked {
		o.marked = bytes.Contains(o.kept[:min(len(o.kept), maxLogin)], []byte(o.mark))
	}
	switch {
	case o.total > o.max+maxLogin:
		o.stop(fmt.Errorf("the host sent more than %d bytes of %s", o.max, o.name))
	case !o.marked && !o.tailing && o.total > maxLogin:
		o.stop(fmt.Errorf("the host sent more than %d bytes before the script began", maxLogin))
	}
	return len(p), nil
}

func (o *output) keep(p []byte) {
	if !o.tailing {
		if room := o.max + maxLogin - len(o.kept); len(p) > room {
			p = p[:room]
		}
		o.kept = append(o.kept, p...)
		return
	}
	room := min(errorBytesPerEnd-len(o.kept), len(p))
	o.kept = append(o.kept, p[:room]...)
	o.tail = append(o.tail, p[room:]...)
	if len(o.tail) > 2*errorBytesPerEnd {
		o.tail = append(o.tail[:0], o.tail[len(o.tail)-errorBytesPerEnd:]...)
	}
}

// stop discards the output and reports the exceeded limit.
func (o *output) stop(err error) {
	o.over, o.kept, o.tail, o.err = true, nil, nil, err
	go o.excess(err)
}

// The method exceeded returns an error if the output has exceeded its limit, and otherwise nil.
func (o *output) exceeded() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// discard drops all past and future output.
func (o *output) discard() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.over, o.kept, o.tail = true, nil, nil
}

// Bytes returns the output that has been kept so far. Later writes don't change the returned slice.
func (o *output) Bytes() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.tail) == 0 {
		return o.kept[:len(o.kept):len(o.kept)]
	}
	tail := o.tail[max(0, len(o.tail)-errorBytesPerEnd):]
	var note []byte
	if cut := o.total - len(o.kept) - len(tail); cut > 0 {
		note = fmt.Appendf(nil, "\n[%d bytes omitted]\n", cut)
	}
	return slices.Concat(o.kept, note, tail)
}
