package probe

import (
	_ "embed"
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/provision/shell"
)

// DigestsPath is a host's cache of the digests of large files, which saves reading unchanged files
// again. It has one line per file:
//
//	SHA256 INODE SIZE MTIME CTIME|PATH
//
// The times are in UTC, as stat's %y and %z print them. Without the cache, the files are read.
const DigestsPath = "/var/lib/kinstall/digests"

//go:embed digests.sh
var recordBody string

// RecordDigests returns a POSIX sh fragment that updates the digest cache. Run it after the given
// files were written. The fragment hashes the files, atomically updates their lines in DigestsPath,
// and drops the lines of deleted files. It prints "SHA256 PATH" for each file and has a non-zero
// status on failure.
//
// The fragment defines only functions with the prefix record_digests and changes no variables.
// Several fragments may run concurrently.
func RecordDigests(paths []string) (string, error) { return recordDigests(paths, DigestsPath) }

// RecordDigest is like RecordDigests, for one file whose digest the calling script has already
// verified. The fragment stores the given digest without reading the file again.
func RecordDigest(path, sha256 string) (string, error) {
	return recordDigests([]string{path}, DigestsPath, sha256)
}

func recordDigests(paths []string, digestsPath string, known ...string) (string, error) {
	for _, path := range paths {
		if err := checkPath(path); err != nil {
			return "", fmt.Errorf("record digest of %q: %w", path, err)
		}
	}
	return recordBody + "record_digests " + shell.Join(append([]string{digestsPath, strings.Join(paths, "\n")}, known...)...) + " </dev/null\n", nil
}
