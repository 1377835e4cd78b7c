package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/kinstall/kinstall/provision/shell"
)

// recoverHint is the advice for a file that is lost or damaged.
const recoverHint = "restore it from the cluster with `kinstall recover INVENTORY`, or from a backup"

// A FileError reports a problem with a file or directory of the store.
type FileError struct {
	Path string
	Err  error
	hint string
}

func (e *FileError) Error() string { return fmt.Sprintf("%s: %v", e.Path, e.Err) }
func (e *FileError) Unwrap() error { return e.Err }

// Hint tells the user what to do. It may be empty.
func (e *FileError) Hint() string { return e.hint }

// fileError wraps an operating system error without repeating the path.
func fileError(path, operation string, err error) *FileError {
	var pathErr *fs.PathError
	if errors.As(err, &pathErr) {
		err = pathErr.Err
	}
	return &FileError{Path: path, Err: fmt.Errorf("%s: %w", operation, err)}
}

func permissionError(path string, mode, want fs.FileMode) *FileError {
	return &FileError{
		Path: path,
		Err:  fmt.Errorf("contains private keys and is accessible to other users (mode %04o)", mode.Perm()),
		hint: fmt.Sprintf("chmod %04o %s; if others may have read it, its keys are no longer secret", want, shell.Quote(path)),
	}
}

func incompletePairError(missing, there string) *FileError {
	return &FileError{
		Path: missing,
		Err:  fmt.Errorf("is missing, but %s exists: %w", filepath.Base(there), errIncompletePair),
		hint: fmt.Sprintf("%s. If an external signer has the key, add a signer block to the inventory. Only if no cluster was ever installed with %s, remove that file to get a new pair", recoverHint, there),
	}
}

// errIncompletePair means that only one of the two files of a CA or key pair exists. It differs
// from fs.ErrNotExist, so that callers don't conclude that both files are missing.
var errIncompletePair = errors.New("incomplete pair")
