package provision

import (
	"bytes"
	"errors"

	"github.com/kinstall/kinstall/provision/ssh"
)

// An architectureError reports that an image archive has no image for the host's architecture.
type architectureError struct{ architecture string }

func (e *architectureError) Error() string {
	return "the archive has no image for linux/" + e.architecture
}

// Hint returns the remedy.
func (e *architectureError) Hint() string {
	return "save the image again for that platform; an archive in artifacts.images must contain the architectures of all hosts"
}

// explainImport replaces containerd's message for an archive of another architecture, which does
// not name the cause. It returns any other error, or nil, unchanged.
func explainImport(err error, architecture string) error {
	var exit *ssh.ExitError
	if errors.As(err, &exit) && bytes.Contains(exit.Stderr, []byte("image might be filtered out")) {
		return &architectureError{architecture}
	}
	return err
}
