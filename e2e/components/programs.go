package components

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// ExtractPrograms copies the binaries etcd, kube-apiserver and coredns from the result of
// Builder.Build into a directory. Tests that need no machine run them on loopback.
func (m Mirror) ExtractPrograms(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, f := range m.Files {
		for part, program := range map[string]string{"/etcd-v": "etcd", "/kube-apiserver.tar": "kube-apiserver", "/coredns/": "coredns"} {
			if !strings.Contains(f.Path, part) {
				continue
			}
			if err := extractProgram(filepath.Join(m.Dir, f.Path), program, dir); err != nil {
				return fmt.Errorf("extract %s from %s: %w", program, f.Path, err)
			}
		}
	}
	return nil
}

// extractProgram copies one file out of a .tar.gz archive or an image archive.
func extractProgram(archive, program, dir string) error {
	var files io.ReadCloser
	if strings.HasSuffix(archive, ".gz") {
		file, err := os.Open(archive)
		if err != nil {
			return err
		}
		defer file.Close()
		if files, err = gzip.NewReader(file); err != nil {
			return err
		}
	} else {
		image, err := tarball.ImageFromPath(archive, nil)
		if err != nil {
			return err
		}
		files = mutate.Extract(image)
	}
	defer files.Close()
	for reader := tar.NewReader(files); ; {
		header, err := reader.Next()
		if err != nil {
			return err
		}
		if path.Base(header.Name) == program && header.Typeflag == tar.TypeReg {
			content, err := io.ReadAll(reader)
			// A process that a parallel test forks now would inherit the open file, which then can't be executed.
			syscall.ForkLock.RLock()
			defer syscall.ForkLock.RUnlock()
			return errors.Join(err, os.WriteFile(filepath.Join(dir, program), content, 0o755))
		}
	}
}
