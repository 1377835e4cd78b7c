package fleet

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/kinstall/kinstall/provision/ssh"
)

// DiscardUploads sets whether each locked host removes the files of interrupted uploads when its
// lock is released.
func (f *Fleet) DiscardUploads(discard bool) {
	for _, m := range f.Machines {
		m.lock.mu.Lock()
		if m.lock.held != nil {
			m.lock.held.DiscardUploads(discard)
		}
		m.lock.mu.Unlock()
	}
}

// download writes a file of the host to w. The file must have the given size. If the connection
// breaks, download reconnects and resumes. It fails if no data arrives for Deadlines.Observe.
func (m *Machine) download(ctx context.Context, path string, size int64, w io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	in := &incoming{w: w, left: size, limit: m.fleet.Options.Deadlines.Observe}
	in.stalled = time.AfterFunc(in.limit, func() { cancel(&ssh.TimeoutError{Host: m.Host.Name, Op: "download " + path, After: in.limit}) })
	defer in.stalled.Stop()
	for attempt := 1; ; attempt++ {
		err := m.SSH().Download(ctx, path, size-in.left, in)
		if err == nil && in.left > 0 {
			return fmt.Errorf("%s: %s: %w", m.Host.Name, path, io.ErrUnexpectedEOF)
		}
		if !ssh.IsConnectionLost(err) || attempt == Attempts || ctx.Err() != nil {
			return err
		}
		if _, again := m.fleet.Connect(ctx, m.Host.Name); again != nil {
			return fmt.Errorf("%w; on retry: %w", err, again)
		}
	}
}

// The type incoming limits the size of a download and the time between its writes.
type incoming struct {
	w       io.Writer
	left    int64
	limit   time.Duration
	stalled *time.Timer
}

func (in *incoming) Write(p []byte) (int, error) {
	if int64(len(p)) > in.left {
		return 0, fmt.Errorf("the file grew by at least %d bytes while it was being read", int64(len(p))-in.left)
	}
	in.stalled.Stop() // pause the stall timer, so that a slow local consumer does not cause a timeout
	defer in.stalled.Reset(in.limit)
	n, err := in.w.Write(p)
	in.left -= int64(n)
	return n, err
}
