// Package kubeconfig adds a cluster to the user's kubeconfig files.
package kubeconfig

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/resource"
)

// Merge adds the entries of a kubeconfig to the files that kubectl reads, or to the given file, and
// returns the name of the new context. Unless force is true, it replaces only entries of the same cluster.
func Merge(config []byte, file string, force bool) (context string, err error) {
	added, err := clientcmd.Load(config)
	if err != nil {
		return "", err
	}
	files := clientcmd.NewDefaultPathOptions()
	files.LoadingRules.ExplicitPath = file
	all, err := files.GetStartingConfig()
	if err != nil {
		return "", exit.Usage("repair the file, or name another one with -out", "nothing was merged: %v", err)
	}
	if taken := conflicts(all, added); len(taken) > 0 && !force {
		return "", exit.Usage("rename these entries. To replace them, as after a rotation of the CA, add -force", "nothing was merged: your kubeconfig uses these names for another cluster or login: %s", strings.Join(taken, ", "))
	}
	for name, cluster := range added.Clusters {
		old := cmp.Or(all.Clusters[name], cluster) // keep settings such as proxy-url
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
			return "", err
		}
	}
	all.CurrentContext = cmp.Or(all.CurrentContext, added.CurrentContext)
	return added.CurrentContext, clientcmd.ModifyConfig(files, *all, false)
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
		if old := all.Clusters[name]; old != nil && !sharesCA(old.CertificateAuthorityData, c.CertificateAuthorityData) {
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

// sharesCA allows for a rotation, during which a bundle has both CAs.
func sharesCA(a, b []byte) bool { return len(a) > 0 && (bytes.Contains(a, b) || bytes.Contains(b, a)) }

func commonName(login *api.AuthInfo) string {
	certificate, err := resource.ParseCertificate(login.ClientCertificateData)
	if err != nil {
		return ""
	}
	return certificate.Subject.CommonName
}
