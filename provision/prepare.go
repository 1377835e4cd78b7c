package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/transfer"
)

// parallelFetches is the number of release files (binaries and image archives) that the workstation
// downloads concurrently before the first step.
const parallelFetches = 4

// LocalError reports why apply can't start: a problem on the local machine, or a host that lacks
// disk space or a source for a package. No host was changed.
type LocalError struct {
	Err  error
	hint string
}

func (e *LocalError) Error() string { return "nothing was changed: " + e.Err.Error() }
func (e *LocalError) Unwrap() error { return e.Err }

// Hint tells the user what to do. It may be empty.
func (e *LocalError) Hint() string {
	var adviser interface{ Hint() string }
	if e.hint == "" && errors.As(e.Err, &adviser) {
		return adviser.Hint()
	}
	return e.hint
}

// checkLocal detects predictable failures before the first step runs: unwritable local directories,
// broken external signers, release files that are unavailable or have the wrong digest, and hosts
// with too little disk space. It downloads the release files to check them, and the steps later
// take them from the cache. For a file that the hosts download themselves, it checks only that the
// source has the file, because the workstation's connection may be slow.
func (e *Executor) checkLocal(ctx context.Context) error {
	if err := e.checkWritable(); err != nil {
		return err
	}
	if err := e.checkSigners(); err != nil {
		return err
	}
	if err := e.parts.software.FindRepositories(ctx); err != nil {
		return &LocalError{Err: err}
	}
	sizes, err := e.fetchReleases(ctx)
	if err != nil {
		return err
	}
	if err := e.checkHAProxy(ctx); err != nil {
		return err
	}
	return e.checkDiskSpace(sizes)
}

// checkHAProxy checks that the hosts of a running cluster can get the package of a new etcd proxy.
// The proxy is added even if the inventory is unchanged, so an air-gapped site may be unprepared.
func (e *Executor) checkHAProxy(ctx context.Context) error {
	if !slices.ContainsFunc(e.delta.Risks, func(p plan.Problem) bool { return p.Code == "etcd-proxy-added" }) {
		return nil
	}
	haproxy, controlPlane := resource.Package{Name: "haproxy"}, e.Fleet.HostsWith(inventory.RoleMaster)
	for _, item := range e.delta.Items {
		host := item.Step.Host
		// A step block may still have to configure the repositories of a new host.
		if item.Change.Action != resource.Create || item.Step.Resource.ID() != haproxy.ID() || !slices.Contains(controlPlane, host) || len(e.session.Facts(host).Host.State.Resources) == 0 {
			continue
		}
		if err := e.parts.software.CheckAvailable(ctx, host, haproxy.Name); err != nil {
			return &LocalError{fmt.Errorf("the etcd proxy on %s needs the package haproxy: %w", host, err),
				"install the package on the control-plane nodes, or apply with a new bundle from `kinstall bundle -packages-from`. To disable the proxy, set `etcd { direct = true }`"}
		}
	}
	return nil
}

// checkWritable checks the local directories that steps will write to.
func (e *Executor) checkWritable() error {
	dirs := map[string]string{} // maps each directory to a description of its files, for the error message
	for _, item := range e.delta.Items {
		if !item.Change.Changes() {
			continue
		}
		switch r := item.Step.Resource.(type) {
		case resource.LockFile:
			dirs[filepath.Dir(r.Path)] = "the lock file"
		case resource.Authority:
			dirs[e.Fleet.Inventory.PKI.Dir] = "the CAs"
		case resource.EncryptionKey:
			dirs[e.Fleet.Inventory.PKI.Dir] = "the encryption keys"
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		if err := checkWritableDir(dir); err != nil {
			return &LocalError{fmt.Errorf("%s can't be written to %s: %w", dirs[dir], dir, err),
				"apply writes these files before it changes a host; make the directory writable, or run kinstall on a copy of the inventory's directory"}
		}
	}
	return nil
}

// checkSigners detects a broken external signer before any host is changed. It asks each signer for
// kinstall's own client certificate, which the run needs anyway. It skips the front-proxy CA,
// because kinstall needs no client certificate from that CA; only API servers do.
func (e *Executor) checkSigners() error {
	if e.delta.Plan.Dismantles() || !slices.ContainsFunc(e.delta.Items, func(item plan.Item) bool { return item.Change.Action != resource.NoOp }) {
		return nil
	}
	var failures []error
	for _, ca := range []string{plan.AuthorityEtcd, plan.AuthorityKubernetes} {
		if e.Fleet.Inventory.PKI.SignerOf(ca) != nil && e.Fleet.Authorities.Exists(ca) {
			_, err := e.Fleet.ClientTLS(ca)
			failures = append(failures, err)
		}
	}
	if err := errors.Join(failures...); err != nil {
		return &LocalError{Err: err}
	}
	return nil
}

// checkWritableDir returns an error if no file can be created in dir. If dir does not exist, it
// checks the nearest existing ancestor. It uses access(2) instead of a test file, because a killed
// process would leave that file behind.
func checkWritableDir(dir string) error {
	for above := filepath.Dir(dir); above != dir; above = filepath.Dir(dir) {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		dir = above
	}
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return &fs.PathError{Op: "write to", Path: dir, Err: unix.ENOTDIR}
	}
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return &fs.PathError{Op: "write to", Path: dir, Err: err}
	}
	return nil
}

// releaseNeededBy returns the release file that an item transfers to its host, or false if there is
// none. The plan may not know yet whether a host needs an image (resource.Deferred).
// releaseNeededBy then assumes that the host needs the image unless its state file lists it.
func (e *Executor) releaseNeededBy(item plan.Item) (transfer.File, bool) {
	if !item.Change.Changes() {
		return transfer.File{}, false
	}
	if _, had := e.session.Facts(item.Step.Host).Host.State.Record(string(item.Step.Resource.ID())); had && item.Change.Action == resource.Deferred {
		return transfer.File{}, false
	}
	switch r := item.Step.Resource.(type) {
	case resource.Package:
		n, bundled := e.parts.software.Repositories[item.Step.Host]
		return n, bundled
	case resource.Artifact:
		return transfer.File{Location: r.Location, SHA256: r.SHA256}, true
	case resource.Image:
		return transfer.File{Location: r.Location, SHA256: r.SHA256}, true
	}
	return transfer.File{}, false
}

// fetchReleases downloads the release files that the workstation will upload to the local cache,
// and returns the size of every file that a host needs. The error lists all failed downloads.
func (e *Executor) fetchReleases(ctx context.Context) (map[transfer.File]int64, error) {
	var wanted []plan.Item // for each release file, the first item that needs it
	seen := map[transfer.File]bool{}
	for _, item := range e.delta.Items {
		if n, ok := e.releaseNeededBy(item); ok && !seen[n] {
			seen[n] = true
			wanted = append(wanted, item)
		}
	}
	var mu sync.Mutex
	sizes, failures := map[transfer.File]int64{}, make([]error, len(wanted))
	var group panics.Group
	group.SetLimit(parallelFetches)
	for i, item := range wanted {
		group.Go(func() error {
			failures[i] = panics.Recover(func() error {
				n, _ := e.releaseNeededBy(item)
				size, err := e.fetch(ctx, item, n)
				mu.Lock()
				defer mu.Unlock()
				sizes[n] = size
				return err
			})
			return nil
		})
	}
	_ = group.Wait()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil }); len(failures) > 0 {
		return nil, &LocalError{Err: errors.Join(failures...)}
	}
	return sizes, nil
}

// fetch downloads one release file to the local cache and returns its size. It shows the download
// to the user as a step on the workstation. If the file is already in the cache, or if the hosts
// download it themselves, fetch only returns the size.
func (e *Executor) fetch(ctx context.Context, item plan.Item, n transfer.File) (int64, error) {
	if size, ok := e.parts.files.SizeAtSource(ctx, n); ok {
		return size, nil
	}
	local := *item.Step // copy, to leave the delta unchanged
	local.Host = plan.Operator
	item.Step = &local
	begin, told := time.Now(), false
	report := func(text string) {
		if !told {
			told = true
			e.emit(Event{Kind: Started, Item: item})
		}
		e.emit(Event{Kind: Progress, Item: item, Text: text})
	}
	file, err := e.Releases.Fetch(ctx, n.Location, n.SHA256, transfer.ReportProgress(report, "fetching"))
	if told {
		kind := Finished
		if err != nil {
			kind = Failed
		}
		e.emit(Event{Kind: kind, Item: item, Err: err, Elapsed: time.Since(begin)})
	}
	if err != nil {
		return 0, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

const (
	// roomFactor estimates the disk space that a release file needs on a host, as a multiple of the
	// file's size. Up to three copies exist: the upload, the container runtime's copy and the
	// unpacked files.
	roomFactor = 3
	// uploadFactor estimates the disk space that a release file needs in the upload directory, as a
	// multiple of the file's size. Up to two copies exist there: the upload and the unpacked files.
	uploadFactor = 2
)

// checkDiskSpace checks that each host has enough disk space for its release files, both at their
// destination and in the upload directory. The upload directory needs space for only a few files at
// a time, because each upload is deleted right after use.
func (e *Executor) checkDiskSpace(sizes map[transfer.File]int64) error {
	sent := map[string]map[transfer.File]int64{}
	for _, item := range e.delta.Items {
		if n, ok := e.releaseNeededBy(item); ok {
			if sent[item.Step.Host] == nil {
				sent[item.Step.Host] = map[transfer.File]int64{}
			}
			sent[item.Step.Host][n] = sizes[n]
		}
	}
	mirrored := map[string]int64{} // a mirror host keeps all files until the apply ends
	for _, host := range e.Fleet.Inventory.Artifacts.MirrorHosts {
		for _, size := range sizes {
			mirrored[host] += size
		}
		if sent[host] == nil {
			sent[host] = map[transfer.File]int64{}
		}
	}
	var failures []error
	for _, host := range slices.Sorted(maps.Keys(sent)) {
		sizes := slices.SortedFunc(maps.Values(sent[host]), func(a, b int64) int { return cmp.Compare(b, a) })
		// atOnce is the total size of the largest files, counting at most stepsPerHost files. A
		// batch may upload more files, but it unpacks them one at a time.
		var all, atOnce int64
		for i, size := range sizes {
			if all += size; i < stepsPerHost {
				atOnce += size
			}
		}
		for _, place := range []struct {
			path, what string
			needed     int64
		}{
			{"/var/lib", "binaries and images", roomFactor * all},
			{"/var/tmp", "uploads", uploadFactor*atOnce + mirrored[host]},
		} {
			free, known := e.session.Facts(host).Host.DiskFree[place.path]
			if !known {
				free, known = e.session.Facts(host).Host.DiskFree["/"]
			}
			if known && free < place.needed {
				failures = append(failures, fmt.Errorf("%s: %s has %d MiB free, and %d MiB are needed for %s", host, place.path, free>>20, place.needed>>20, place.what))
				break
			}
		}
	}
	if len(failures) > 0 {
		return &LocalError{errors.Join(failures...), "free some space, or grow the disk"}
	}
	return nil
}
