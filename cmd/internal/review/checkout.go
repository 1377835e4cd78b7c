package review

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/addon"
)

// The limits of a chart's folder and of a git revision.
const (
	maxFiles = 100_000
	maxBytes = 300 << 20
)

// A checkout is a directory with a stranger's files. All reads for its inventory go through it.
type checkout struct {
	root, resolved string            // the absolute path, with and without links
	secrets        map[string]string // the digest of each secret file that was read, by name
	used           map[string]bool   // the names of the files that were looked at
}

// checkoutOf returns the git work tree that has a file, or else the file's directory.
func checkoutOf(file string) (*checkout, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return nil, err
	}
	c := &checkout{root: filepath.Dir(file), secrets: map[string]string{}, used: map[string]bool{}}
	for dir, search := c.root, true; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(filepath.Join(dir, ".git")); err == nil && search {
			c.root, search = dir, false
		}
		if _, err := os.Readlink(dir); err == nil { // a branch may have added a link to another work tree
			search = true
		}
	}
	c.resolved, err = filepath.EvalSymlinks(c.root)
	return c, err
}

func (c *checkout) name(path string) string {
	path, _ = filepath.Abs(path)
	if name, _ := filepath.Rel(c.resolved, path); filepath.IsLocal(name) {
		return name
	}
	name, _ := filepath.Rel(c.root, path)
	return name
}

type refusal string

func (r refusal) Error() string { return "kinstall diff reads nothing " + string(r) }

func (refusal) Is(target error) bool { return target == fs.ErrPermission }

// resolve returns a path without links, if it may be read.
func (c *checkout) resolve(path string) (string, error) {
	refuse := func(where string) (string, error) {
		return "", &fs.PathError{Op: "open", Path: path, Err: refusal(where)}
	}
	if !filepath.IsLocal(c.name(path)) {
		return refuse("outside the checkout")
	}
	target, err := filepath.EvalSymlinks(filepath.Join(c.resolved, c.name(path)))
	if err != nil {
		return "", &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist} // the error may name a link's target
	}
	name, _ := filepath.Rel(c.resolved, target)
	if !filepath.IsLocal(name) {
		return refuse("outside the checkout")
	}
	for part := target; part != c.resolved; part = filepath.Dir(part) {
		if info, err := os.Stat(part); strings.EqualFold(filepath.Base(part), ".git") && (err != nil || info.IsDir()) { // a submodule's file has only a path
			return refuse("in .git")
		}
		if ext := filepath.Ext(target); ext != ".crt" && isPKI(part) || ext == ".key" && strings.EqualFold(filepath.Base(part), "pki") {
			return refuse("in a pki directory")
		}
	}
	if info, err := os.Stat(target); err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		return refuse("but regular files")
	} else if err == nil && !info.IsDir() {
		c.used[name] = true
	}
	return target, nil
}

func isPKI(dir string) bool {
	keys := []string{"kubernetes-ca.key", "etcd-ca.key", "front-proxy-ca.key", "service-account.key"}
	return slices.ContainsFunc(keys, func(key string) bool { _, err := os.Lstat(filepath.Join(dir, key)); return err == nil })
}

// digest covers a file of any size, or only its name if it may not be read.
func (c *checkout) digest(path string) string {
	target, _ := c.resolve(path)
	file, err := os.Open(target)
	if err != nil {
		return resource.SHA256([]byte(filepath.Base(path)))
	}
	defer file.Close()
	sum := sha256.New()
	_, _ = io.Copy(sum, file) // a real plan reports the error
	return hex.EncodeToString(sum.Sum(nil))
}

func (c *checkout) content(path string) ([]byte, error) {
	target, err := c.resolve(path)
	if err != nil {
		return nil, err
	}
	content, err := inventory.ReadFile(target)
	if len(content) > inventory.MaxSource {
		return nil, &fs.PathError{Op: "open", Path: path, Err: refusal(fmt.Sprintf("larger than %d MiB", inventory.MaxSource>>20))}
	}
	return content, err
}

// read is like content, and notes the files that are encrypted.
func (c *checkout) read(path string) ([]byte, error) {
	content, err := c.content(path)
	if addon.IsEncrypted(content) {
		c.secrets[c.name(path)] = resource.SHA256(content)
	}
	return content, err
}

// ReadFile implements addon.Checkout.
func (c *checkout) ReadFile(path string) ([]byte, error) {
	content, err := c.read(path)
	return addon.Mask(content), err
}

// CheckTree implements addon.Checkout.
func (c *checkout) CheckTree(path string) error {
	return c.walk(path, func(string) error { return nil })
}

// walk visits the files at or below a path. It follows links.
func (c *checkout) walk(top string, visit func(file string) error) error {
	var size int64
	seen := map[string]bool{}
	for queue, n := []string{top}, 0; n < len(queue); n++ {
		target, err := c.resolve(queue[n])
		if err != nil {
			return err
		}
		info, err := os.Stat(target)
		if err != nil {
			return err
		}
		if size += info.Size(); size > maxBytes || len(queue) > maxFiles {
			return fmt.Errorf("%s has more than %d files or %d MiB", top, maxFiles, maxBytes>>20)
		}
		if !info.IsDir() {
			if err := visit(queue[n]); err != nil {
				return err
			}
			continue
		}
		if parent, _ := c.resolve(filepath.Dir(queue[n])); seen[target] && strings.HasPrefix(parent+"/", target+"/") {
			return errors.New(queue[n] + " is a link to a folder above it")
		}
		seen[target] = true
		entries, err := os.ReadDir(target)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			queue = append(queue, filepath.Join(queue[n], entry.Name()))
		}
	}
	return nil
}
