package ssh

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/provision/shell"
)

// streamTransfer moves files through the standard input and output of scripts.
type streamTransfer struct{ *Client }

// abortTimeout limits the removal of a partial file after ctx is done.
const abortTimeout = 5 * time.Second

// uploadScript writes several files from standard input, which holds their concatenated contents.
// It takes the arguments PATH OFFSET SIZE for each file. OFFSET is where a resumed upload
// continues, and is empty for a new file. The flags of dd make it read an exact number of bytes, so
// that it does not consume the next file's content.
//
//go:embed upload.sh
var uploadScript string

func (c streamTransfer) upload(ctx context.Context, label string, files []*outgoing) error {
	source := &source{ctx: ctx, files: files}
	var arguments []string
	for _, f := range files {
		offset := ""
		if f.resumed {
			offset = strconv.FormatInt(f.sent, 10)
		}
		source.size += f.Size - f.sent
		arguments = append(arguments, f.Path, offset, strconv.FormatInt(f.Size, 10))
	}
	// Don't kill the script as soon as ctx is done. Its input then ends early, which makes it
	// remove the incomplete files itself. Kill it only if it has not exited after abortTimeout.
	running, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(abortTimeout, kill) })()
	_, err := c.Run(running, Command{Label: label, upload: source, Script: uploadScript + "receive " + shell.Join(arguments...) + "\n"})
	if err != nil && ctx.Err() == nil && len(source.files) > 0 && source.files[0].err != nil {
		return fmt.Errorf("%s: %s: read the source: %w", c.Host(), label, source.files[0].err)
	}
	return err
}

// The type source is a reader that concatenates the files to upload. It returns io.EOF early if a
// file is shorter than its declared size, and fails when ctx is done.
type source struct {
	ctx   context.Context
	size  int64       // total number of bytes to send
	files []*outgoing // the remaining files
}

func (s *source) Read(b []byte) (int, error) {
	for len(s.files) > 0 && s.files[0].sent == s.files[0].Size {
		s.files = s.files[1:]
	}
	if len(s.files) == 0 || s.ctx.Err() != nil {
		return 0, cmp.Or(s.ctx.Err(), io.EOF)
	}
	f := s.files[0]
	n, err := f.Read(b)
	if errors.Is(err, io.EOF) && f.sent == f.Size {
		err = nil
	}
	return n, err
}

// downloadBlock is the number of bytes that each remote command reads during a download without
// SFTP.
const downloadBlock = 8 << 20

func (c streamTransfer) download(ctx context.Context, label, path string, offset int64, w io.Writer) error {
	for ; ; offset += downloadBlock {
		result, err := c.Run(ctx, Command{Label: label, Root: true, MaxOutput: downloadBlock + 1,
			Script: fmt.Sprintf("dd if=%s bs=%d skip=%d count=1 iflag=fullblock,skip_bytes status=none\n", shell.Quote(path), downloadBlock, offset)})
		if err != nil {
			return err
		}
		if _, err := w.Write(result.Stdout); err != nil || len(result.Stdout) < downloadBlock {
			return err
		}
	}
}
