// Package kubeconfig adds a cluster to the user's kubeconfig files.
package kubeconfig

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/resource"
)

var configKind = regexp.MustCompile(`kind\W+Config\b`)

// Merged is the result of a merge.
type Merged struct {
	Context  string
	Replaced []string // describes the entries of other clusters or logins that were replaced
}

// Merge adds the entries of a kubeconfig to the files that kubectl reads, or to the given file. Unless
// force is true, it replaces only entries of the same cluster.
func Merge(config []byte, file string, force bool) (m Merged, err error) {
	added, err := clientcmd.Load(config)
	if err != nil {
		return m, err
	}
	files := clientcmd.NewDefaultPathOptions()
	files.LoadingRules.ExplicitPath = file
	if file+os.Getenv(files.EnvVar) == "" && !filepath.IsAbs(files.GlobalFile) {
		return m, exit.Usage("set HOME or KUBECONFIG, or name the file with -out", "nothing was merged: the home directory is unknown")
	}
	all, err := files.GetStartingConfig()
	if err != nil {
		return m, exit.Usage("repair the file, or name another one with -out", "nothing was merged: %v", err)
	}
	// client-go reads any YAML object as an empty kubeconfig.
	if content, _ := os.ReadFile(file); len(bytes.TrimSpace(content)) > 0 && api.IsConfigEmpty(all) && !configKind.Match(content) {
		return m, exit.Usage("name another file with -out", "nothing was merged: %s is not a kubeconfig", file)
	}
	taken := conflicts(all, added)
	if len(taken) > 0 && !force {
		return m, exit.Usage("rename these entries. To replace them, as after a rotation of the CA, add -force", "nothing was merged: your kubeconfig uses these names for another cluster or login: %s", strings.Join(taken, ", "))
	}
	m.Context = added.CurrentContext
	for _, entry := range taken {
		m.Replaced = append(m.Replaced, withContexts(entry, all))
	}
	for name, cluster := range added.Clusters {
		old := cmp.Or(all.Clusters[name], cluster) // keep settings such as proxy-url
		if old.Server != cluster.Server && !sharesCA(old, cluster) {
			old = &api.Cluster{LocationOfOrigin: old.LocationOfOrigin}
		}
		old.Server, old.CertificateAuthorityData, old.CertificateAuthority, old.InsecureSkipTLSVerify = cluster.Server, cluster.CertificateAuthorityData, "", false
		all.Clusters[name] = old
	}
	for name, c := range added.Contexts {
		old := cmp.Or(all.Contexts[name], c)
		old.Cluster, old.AuthInfo, old.Namespace = c.Cluster, c.AuthInfo, cmp.Or(c.Namespace, old.Namespace)
		all.Contexts[name] = old
	}
	for name, login := range added.AuthInfos {
		login.LocationOfOrigin = cmp.Or(all.AuthInfos[name], login).LocationOfOrigin
		all.AuthInfos[name] = login
		if err := makePrivate(cmp.Or(login.LocationOfOrigin, files.GetDefaultFilename())); err != nil {
			return m, err
		}
	}
	all.CurrentContext = cmp.Or(all.CurrentContext, added.CurrentContext)
	return m, write(files, all)
}

// write keeps copies of the files until it has succeeded, because client-go overwrites them in place.
func write(files *clientcmd.PathOptions, all *api.Config) error {
	var copies []string
	for _, file := range files.GetLoadingPrecedence() {
		content, _ := os.ReadFile(file) // it was read before, or does not exist
		if len(content) == 0 {
			continue
		}
		name := fmt.Sprintf("%s.%.8s.backup", file, resource.SHA256(content))
		if err := os.WriteFile(name, content, 0o600); err != nil {
			return exit.Usage("name a writable file with -out", "nothing was merged: %v", err)
		}
		copies = append(copies, name)
	}
	if err := clientcmd.ModifyConfig(files, *all, false); err != nil {
		return exit.Usage("remove a .lock file that no program uses, or name one file with -out. Copies from before the merge: "+cmp.Or(strings.Join(copies, ", "), "none"), "the merge failed: %v", err)
	}
	for _, name := range copies {
		_ = os.Remove(name) // only its owner can read it
	}
	return nil
}

// makePrivate prepares a file for a private key. client-go sets the mode only of a new file.
func makePrivate(file string) error {
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("nothing was merged: %s is not a regular file", file)
	}
	return os.Chmod(file, info.Mode()&0o700)
}

// conflicts returns the entries that a merge would lose. Only the CA identifies a cluster, because
// two sites may use the same private address.
func conflicts(all, added *api.Config) (taken []string) {
	for name, c := range added.Clusters {
		if old := all.Clusters[name]; old != nil && !sharesCA(old, c) {
			taken = append(taken, "cluster "+name)
		}
	}
	for name, old := range all.Contexts {
		if c := added.Contexts[name]; c != nil && (c.Cluster != old.Cluster || c.AuthInfo != old.AuthInfo) {
			taken = append(taken, "context "+name)
		}
		if cluster, _, _ := strings.Cut(old.Cluster, "@"); added.AuthInfos[old.AuthInfo] != nil && added.Clusters[cluster] == nil {
			taken = append(taken, "user "+old.AuthInfo)
		}
	}
	for name, login := range added.AuthInfos {
		if old := all.AuthInfos[name]; old != nil && commonName(old) != commonName(login) {
			taken = append(taken, "user "+name)
		}
	}
	slices.Sort(taken)
	return slices.Compact(taken)
}

// withContexts adds the contexts that use an entry to the entry's name.
func withContexts(entry string, all *api.Config) string {
	var users []string
	for _, name := range slices.Sorted(maps.Keys(all.Contexts)) {
		if c := all.Contexts[name]; entry == "cluster "+c.Cluster || entry == "user "+c.AuthInfo {
			users = append(users, name)
		}
	}
	if len(users) == 0 {
		return entry
	}
	return entry + ", used by the context " + strings.Join(users, " and ")
}

// sharesCA allows for a rotation, during which a bundle has both CAs.
func sharesCA(old, added *api.Cluster) bool {
	a, b := contentOf(old.CertificateAuthorityData, old.CertificateAuthority, old.LocationOfOrigin), added.CertificateAuthorityData
	return len(a) > 0 && (bytes.Contains(a, b) || bytes.Contains(b, a))
}

// contentOf returns data that an entry embeds, or that it names as a file.
func contentOf(data []byte, file, origin string) []byte {
	_ = api.FlattenContent(&file, &data, filepath.Dir(origin)) // an unreadable file matches nothing
	return data
}

func commonName(login *api.AuthInfo) string {
	certificate, err := resource.ParseCertificate(contentOf(login.ClientCertificateData, login.ClientCertificate, login.LocationOfOrigin))
	if err != nil {
		return ""
	}
	return certificate.Subject.CommonName
}
