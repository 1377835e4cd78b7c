package provision

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Releases provides binaries and image archives.
type Releases interface {
	// Fetch returns the path of a local file that was verified against the digest.
	Fetch(ctx context.Context, location, sha256 string, progress func(done, total int64)) (path string, err error)
	// URL returns the URL from which hosts can download a file, or "".
	URL(location string) string
	// Packages returns the digest of the air-gapped bundle's package repository for the given
	// distribution and architecture. It returns "" if no such repository is used.
	Packages(ctx context.Context, system string) (sha256 string, err error)
}

// transferRelease transfers a release file, such as a binary or an image archive, to a private
// directory on the host and returns its path. The script that uses the file must verify its digest;
// see verifyScript.
func (t *task) transferRelease(ctx context.Context, n neededRelease) (remote string, err error) {
	name := t.uploadName(n.sha256, n.location)
	if m := t.executor.mirrors[t.machine.Host.Name]; m != nil {
		if remote, ok := m.downloadTo(ctx, t, n, name); ok {
			return remote, nil
		}
	}
	return t.transferWithoutMirror(ctx, n, name)
}

// uploadName returns the name for an uploaded file in the host's staging directory. The name is the
// same in every apply, so that the next apply can resume an interrupted upload. It depends on the
// step's ID, so that two steps that need the same file each get their own copy.
func (t *task) uploadName(sha256, location string) string {
	return sha256 + "-" + resource.SHA256([]byte(t.item.Step.ID()))[:16] + "-" + path.Base(location)
}

// transferWithoutMirror transfers a release file to the host without using a mirror host. If the
// inventory lets hosts download files themselves, the host tries that first. Otherwise, or if the
// download fails, the workstation uploads the file.
func (t *task) transferWithoutMirror(ctx context.Context, n neededRelease, name string) (remote string, err error) {
	if url := t.executor.Releases.URL(n.location); url != "" && t.executor.Fleet.Inventory.Artifacts.HostsDownload {
		t.report("downloading on the host")
		if remote, err = t.download(ctx, url, n.sha256, name, nil); err == nil || ctx.Err() != nil {
			return remote, err
		}
		t.report(fmt.Sprintf("uploading instead, because the download on the host failed: %v", err))
	}
	local, err := t.executor.Releases.Fetch(ctx, n.location, n.sha256, t.transferProgress("fetching"))
	if err != nil {
		return "", err
	}
	info, err := os.Stat(local)
	if err != nil {
		return "", err
	}
	return t.upload(ctx, func() (io.ReadCloser, error) { return os.Open(local) }, info.Size(), name)
}

// upload uploads size bytes to a named file in a private directory on the host. If the connection
// breaks, it reconnects and resumes.
func (t *task) upload(ctx context.Context, open func() (io.ReadCloser, error), size int64, name string) (remote string, err error) {
	for attempt := 1; ; attempt++ {
		remote, err = t.uploadOnce(ctx, open, size, name)
		// If the upload of a whole batch failed, another file may be the cause. Leave the batch and
		// retry this file alone.
		shared := err != nil && ctx.Err() == nil && batch.Of(ctx).Size() > 1
		if shared {
			batch.Of(ctx).Leave()
		}
		if !shared && !ssh.IsConnectionLost(err) || attempt == fleet.Attempts {
			return remote, err
		}
		// Reconnect. Connect also waits until this run holds the host's lock again, because only
		// the lock's holder may resume a partial upload.
		if _, again := t.executor.Fleet.Connect(ctx, t.machine.Host.Name); again != nil {
			return "", fmt.Errorf("%w; on retry: %w", err, again)
		}
	}
}

// download makes the host download a file into a private directory, and returns the file's path.
// For a download from a mirror host, credentials holds the TLS certificate and key; for any other
// server it is nil.
func (t *task) download(ctx context.Context, url, sha256, name string, credentials []byte) (remote string, err error) {
	client := t.machine.SSH()
	staging, err := client.StagingDir(ctx)
	if err != nil {
		return "", err
	}
	remote = path.Join(staging, name)
	defer t.transferSlot()()
	_, err = client.Run(ctx, ssh.Command{Label: t.label(), Script: downloadScript(remote, url, sha256), Stdin: credentials})
	return remote, err
}

// downloadScript downloads a file and deletes it unless the digest matches. Its optional standard
// input is the certificate and key for mutual TLS with a mirror host. For a mirror, the script
// bypasses proxies. It also retries, because the mirror may still be starting.
func downloadScript(file, url, sha256 string) string {
	return fmt.Sprintf(`umask 077
file=%s url=%s pem=
if [ "${kinstall_stdin-0}" -gt 0 ]; then
	pem=$file.pem
	trap 'rm -f -- "$pem"' EXIT
	cat >"$pem"
fi
if command -v curl >/dev/null; then
	[ -z "$pem" ] || set -- --noproxy '*' --retry 2 --retry-connrefused --cacert "$pem" --cert "$pem"
	curl -fsSL --connect-timeout 10 --speed-limit 10000 --speed-time 30 "$@" -o "$file" -- "$url"
elif command -v wget >/dev/null; then
	[ -z "$pem" ] || set -- --no-proxy --tries 3 --retry-connrefused --ca-certificate "$pem" --certificate "$pem"
	wget -nv --tries 1 --connect-timeout 10 --read-timeout 30 "$@" -O "$file" -- "$url"
else
	echo 'neither curl nor wget is installed' >&2
	false
fi && echo "%s  $file" | sha256sum --check --quiet >&2 && exit
rm -f -- "$file"
exit 1
`, shell.Quote(file), shell.Quote(url), sha256)
}

// uploadOnce is one attempt of upload.
func (t *task) uploadOnce(ctx context.Context, open func() (io.ReadCloser, error), size int64, name string) (remote string, err error) {
	content, err := open()
	if err != nil {
		return "", err
	}
	defer content.Close()
	client := t.machine.SSH()
	staging, err := client.StagingDir(ctx)
	if err != nil {
		return "", err
	}
	report := t.transferProgress("uploading")
	file := ssh.File{Path: path.Join(staging, name), Content: content, Size: size, Progress: func(sent int64) { report(sent, size) }}
	return file.Path, batch.Together(ctx, file, func(ctx context.Context, files []ssh.File) error {
		defer t.transferSlot()()
		return client.Upload(ctx, files...)
	})
}

// transfersPerHost limits the concurrent uploads and downloads on one host. Each transfer uses an
// SSH session, and some sessions must stay free for urgent commands, such as extending a rollback
// timer.
const transfersPerHost = 3

// transferSlot waits until the host may begin another upload or download.
func (t *task) transferSlot() (release func()) {
	slots := t.executor.work(t.machine.Host.Name).transfers
	slots <- struct{}{}
	return func() { <-slots }
}

// transferInterval is the minimum time between progress reports. Transfers report every few
// kilobytes, which is too fast to read.
const transferInterval = 200 * time.Millisecond

// transferProgress returns a function that reports a transfer's progress periodically and at the
// end. The function is not safe for concurrent use.
func (t *task) transferProgress(doing string) func(done, total int64) {
	var last time.Time
	return func(done, total int64) {
		if now := time.Now(); done == total || now.Sub(last) >= transferInterval {
			last = now
			t.report(doing + " " + megabytes(done, total))
		}
	}
}

func megabytes(done, total int64) string {
	if total <= 0 {
		return fmt.Sprintf("%.1f MB", float64(done)/1e6)
	}
	return fmt.Sprintf("%.1f of %.1f MB", float64(done)/1e6, float64(total)/1e6)
}
