package components

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// entry is one file, directory or symbolic link in a tar archive. Set at most one of the fields
// "from", "data" and "link". There are no fields for the owner and the time, because writeTar uses
// fixed values to make archives reproducible.
type entry struct {
	name string // path in the archive; a directory ends with "/"
	mode int64  // permission bits
	from string // path of the file to copy the content from
	data string // literal content
	link string // target of a symbolic link
}

// timestamp returns the modification time for all archive entries and images. It is the Unix epoch,
// so that builds are reproducible.
func timestamp() time.Time { return time.Unix(0, 0).UTC() }

func writeTar(w io.Writer, entries []entry) error {
	tw := tar.NewWriter(w)
	for _, e := range entries {
		if err := writeEntry(tw, e); err != nil {
			return fmt.Errorf("archive %s: %w", e.name, err)
		}
	}
	return tw.Close()
}

func writeEntry(tw *tar.Writer, e entry) error {
	h := &tar.Header{Name: e.name, Mode: e.mode, ModTime: timestamp()}
	switch {
	case e.link != "":
		h.Typeflag, h.Linkname, h.Mode = tar.TypeSymlink, e.link, 0o777
		return tw.WriteHeader(h)
	case e.name[len(e.name)-1] == '/':
		h.Typeflag = tar.TypeDir
		return tw.WriteHeader(h)
	case e.from != "":
		f, err := os.Open(e.from)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
		if err := tw.WriteHeader(h); err != nil {
			return err
		}
		_, err = io.Copy(tw, f)
		return err
	default:
		h.Typeflag, h.Size = tar.TypeReg, int64(len(e.data))
		if err := tw.WriteHeader(h); err != nil {
			return err
		}
		_, err := io.WriteString(tw, e.data)
		return err
	}
}

// writeTarGz writes the entries, in order, to a .tar.gz file.
func writeTarGz(name string, entries []entry) (err error) {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return compressTar(f, entries)
}

func compressTar(w io.Writer, entries []entry) error {
	zw := gzip.NewWriter(w)
	if err := writeTar(zw, entries); err != nil {
		return err
	}
	return zw.Close()
}
