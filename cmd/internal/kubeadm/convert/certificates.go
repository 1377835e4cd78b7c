package convert

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// certificates copies the CAs and the service account key, and keeps the API servers' SANs.
func (c *converter) certificates() {
	for _, ca := range []struct {
		name  string
		files func(suffix string) []hostFile
	}{
		{"kubernetes-ca", func(suffix string) []hostFile { return c.pkiFiles("ca" + suffix) }},
		{"etcd-ca", c.etcdCAFiles},
		{"front-proxy-ca", func(suffix string) []hostFile { return c.pkiFiles("front-proxy-ca" + suffix) }},
	} {
		keys := ca.files(".key")
		certificate, key := c.copyKey(ca.files(".crt"), ca.name+".crt", true), c.copyKey(keys, ca.name+".key", false)
		switch name := keys[len(keys)-1].path; {
		case certificate == nil:
		case key == nil && !c.settings.has("pki", "signer"):
			c.refuse(nil, "Copy the key to a control-plane node for the import, or add a pki.signer block to a -settings file.", "No control-plane node has %s (an external CA).", name)
		case key != nil:
			if _, err := tls.X509KeyPair(certificate, key); err != nil {
				c.refuse(nil, "Restore the matching files.", "%s is not the key of the CA's first certificate.", name)
			}
		}
	}
	c.copyKey(c.pkiFiles("sa.key"), "service-account.key", true)
	c.copyKey(c.pkiFiles("sa.pub"), "service-account.pub", true)

	var sans []string
	for _, n := range c.masters {
		certificate := n.certificate(pkiDir + "/apiserver.crt")
		if certificate == nil {
			c.refuse(n, "Run `kubeadm init phase certs apiserver`.", "%s/apiserver.crt is missing or invalid.", pkiDir)
			continue
		}
		implied := []string{n.Name, n.address.String(), c.serviceCIDR.Masked().Addr().Next().String(),
			"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc." + c.domain}
		sans = append(sans, namesExcept(certificate, implied)...)
		if n == c.masters[0] {
			c.tree.child("pki", "").setUnless("key_algorithm", algorithmOf(certificate), "ecdsa-p256")
		}
	}
	slices.Sort(sans)
	c.clusterSection().set("cert_sans", slices.Compact(sans))

	implied := []string{"localhost", "127.0.0.1", "::1"}
	for _, n := range c.members { // members often share one certificate
		implied = append(implied, n.Name, strings.ToLower(n.Hostname), n.address.String())
	}
	for _, n := range c.members {
		for _, flag := range []string{"cert-file", "peer-cert-file"} {
			if certificate := n.certificate(n.etcdFile(flag)); certificate != nil {
				for _, name := range namesExcept(certificate, implied) {
					c.report(n, "etcd.san:"+name, "Point etcd's clients to the node's name or address, then accept this.", "etcd's certificates have the SAN %s, and the inventory has no attribute for it.", name)
				}
			}
		}
	}
}

// hostFile is a path on a host.
type hostFile struct {
	*node
	path string
}

// pkiFiles returns a file of kubeadm's PKI on each control-plane node.
func (c *converter) pkiFiles(name string) []hostFile {
	var files []hostFile
	for _, n := range c.masters {
		files = append(files, hostFile{n, pkiDir + "/" + name})
	}
	return files
}

// copyKey adds a file to the pki directory. All of its copies that exist must agree. It returns nil
// if there is none.
func (c *converter) copyKey(from []hostFile, to string, required bool) []byte {
	var first []byte
	for _, f := range from {
		content, ok := f.read(f.path)
		switch {
		case !ok:
		case first == nil:
			first = content
			c.PKI[to] = File{Content: content, Secret: strings.HasSuffix(to, ".key")}
		case !bytes.Equal(bytes.TrimSpace(content), bytes.TrimSpace(first)):
			c.refuse(f.node, "Finish the rotation, so that all hosts have the same file.", "%s differs between the hosts.", f.path)
		}
	}
	if block, _ := pem.Decode(first); block == nil && (required || first != nil) {
		c.refuse(nil, "Restore the file. kinstall supports no other certificatesDir.", "%s is missing or invalid.", from[0].path)
		return nil
	}
	return first
}

func (n *node) certificate(name string) *x509.Certificate {
	content, _ := n.read(name)
	block, _ := pem.Decode(content)
	if block == nil {
		return nil
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil
	}
	return certificate
}

func namesExcept(certificate *x509.Certificate, implied []string) []string {
	var names []string
	for _, name := range certificate.DNSNames {
		names = append(names, strings.ToLower(name))
	}
	for _, ip := range certificate.IPAddresses {
		address, _ := netip.AddrFromSlice(ip)
		names = append(names, address.Unmap().String())
	}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(implied, name) })
}

func algorithmOf(certificate *x509.Certificate) string {
	switch key := certificate.PublicKey.(type) {
	case *rsa.PublicKey:
		return fmt.Sprintf("rsa-%d", key.N.BitLen())
	case *ecdsa.PublicKey:
		return fmt.Sprintf("ecdsa-p%d", key.Params().BitSize)
	}
	return strings.ToLower(certificate.PublicKeyAlgorithm.String())
}
