package release

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"strings"
)

// A MismatchError reports a file with the wrong digest, because it was altered, truncated or is
// another version. Retrying does not help.
type MismatchError struct {
	From      string // URL, path or image reference
	Want, Got string // lower-case hex SHA-256
	Size      int64  // actual size in bytes
	hint      string
}

func (e *MismatchError) Error() string {
	return fmt.Sprintf("%s: SHA-256 is %s (%d bytes), expected %s; refused", e.From, e.Got, e.Size, e.Want)
}

// Hint tells the user what to do.
func (e *MismatchError) Hint() string {
	if e.hint != "" {
		return e.hint
	}
	return "the source's file was modified or truncated, or the expected digest (from artifacts.sha256, the lock file or the source's checksum file) belongs to another file; find out which before you change either"
}

// A StatusError is an unsuccessful HTTP response.
type StatusError struct {
	URL    string
	Code   int    // 404
	Status string // "404 Not Found"
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%s: the server answers %s", e.URL, e.Status)
}

// Temporary reports whether trying again can help.
func (e *StatusError) Temporary() bool {
	switch e.Code {
	case http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return true
	}
	return e.Code >= 500 && e.Code != http.StatusNotImplemented
}

// Hint tells the user what to do. It may be empty.
func (e *StatusError) Hint() string {
	switch e.Code {
	case http.StatusNotFound, http.StatusGone:
		return "check that this version exists, or put the file into the mirror"
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired:
		return "check the credentials and the proxy settings"
	case http.StatusTooManyRequests:
		return "the server limits your requests. For a registry such as Docker Hub, run `docker login`, or add a `registry` block with mirrors to the inventory's runtime block"
	}
	return ""
}

// hintedError is an error with advice.
type hintedError struct {
	error
	hint string
}

func (e *hintedError) Unwrap() error { return e.error }

// Hint tells the user what to do.
func (e *hintedError) Hint() string { return e.hint }

// withConnectionHint adds advice to the error of a connection that could not be made.
func withConnectionHint(err error) error {
	var dial *net.OpError
	if !errors.As(err, &dial) || dial.Op != "dial" {
		return err
	}
	return &hintedError{err, "check your workstation's internet access, or set a proxy in HTTPS_PROXY; for an air-gapped installation, set `source` in the inventory's artifacts block to a mirror or a directory"}
}

// missingFileError returns the error for a file that is missing from a source directory. The hint
// lists the given versions as alternatives.
func missingFileError(path string, versions []string) error {
	hint := "put the file there, as `kinstall bundle` does: the directory has the layout HOST/PATH, which `wget -x` creates from the official URLs"
	if len(versions) > 0 {
		hint = fmt.Sprintf("the source has %s: set one of these versions in the inventory, or %s", strings.Join(versions, ", "), hint)
	}
	return &hintedError{fmt.Errorf("%s: %w", path, fs.ErrNotExist), hint}
}

// isMissing reports whether err means that a local or remote file does not exist.
func isMissing(err error) bool {
	var status *StatusError
	return errors.Is(err, fs.ErrNotExist) ||
		errors.As(err, &status) && (status.Code == http.StatusNotFound || status.Code == http.StatusGone)
}
