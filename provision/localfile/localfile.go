// Package localfile writes local files safely. Only the owner can read a file while it is written.
// A new file is synced to disk before it replaces the old file.
package localfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Stage writes content to a new temporary file in dir and returns the file's path. The file's name
// begins with prefix.
func Stage(dir, prefix string, content []byte, mode fs.FileMode) (path string, err error) {
	return stage(dir, prefix, mode, from(bytes.NewReader(content)))
}

func from(r io.Reader) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	}
}

func stage(dir, prefix string, mode fs.FileMode, write func(io.Writer) error) (path string, err error) {
	file, err := os.CreateTemp(dir, prefix+"*") // 0600, whatever the umask
	if err != nil {
		return "", err
	}
	err = write(file)
	if err == nil {
		err = file.Chmod(mode)
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

// Replace writes a file atomically, and removes temporary files that a killed run left behind. It
// refuses to replace a device such as /dev/null, a directory or a pipe.
func Replace(path string, content []byte, mode fs.FileMode) error {
	return ReplaceBy(path, mode, from(bytes.NewReader(content)))
}

// Copy is like Replace, for a large, world-readable file. It creates the parent directories.
func Copy(path string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return ReplaceBy(path, 0o644, from(content))
}

// ReplaceBy is like Replace, but a callback writes the content.
func ReplaceBy(path string, mode fs.FileMode, write func(io.Writer) error) error {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type()&^fs.ModeSymlink != 0 {
		return fmt.Errorf("%s is not a regular file and can't be replaced", path)
	}
	dir, prefix := filepath.Dir(path), "."+filepath.Base(path)+".new-"
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), prefix) {
			if err := os.Remove(filepath.Join(dir, entry.Name())); err != nil {
				return err
			}
		}
	}
	staged, err := stage(dir, prefix, mode, write)
	if err != nil {
		return err
	}
	if err := os.Rename(staged, path); err != nil {
		return errors.Join(err, os.Remove(staged))
	}
	return nil
}
