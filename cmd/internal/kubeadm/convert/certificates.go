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
	for _, ca := range [][2]string{{"ca", "kubernetes-ca"}, {"etcd/ca", "etcd-ca"}, {"front-proxy-ca", "front-proxy-ca"}} {
		certificate := c.copyKey(ca[0]+".crt", ca[1]+".crt", true)
		key := c.copyKey(ca[0]+".key", ca[1]+".key", false)
		switch {
		case certificate == nil:
		case key == nil && !c.settings.has("pki", "signer"):
			c.refuse(nil, "Copy the key to a control-plane node for the import, or add a pki.signer block to a -settings file.", "No control-plane node has %s/%s.key (an external CA).", pkiDir, ca[0])
		case key != nil:
			if _, err := tls.X509KeyPair(certificate, key); err != nil {
				c.refuse(nil, "Restore the matching files.", "%s/%s.key is not the key of the first certificate in %[2]s.crt.", pkiDir, ca[0])
			}
		}
	}
	c.copyKey("sa.key", "service-account.key", true)
	c.copyKey("sa.pub", "service-account.pub", true)

	var sans []string
	for _, n := range c.masters {
		certificate := n.certificate("apiserver.crt")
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
		for _, file := range []string{"etcd/server.crt", "etcd/peer.crt"} {
			if certificate := n.certificate(file); certificate != nil {
				for _, name := range namesExcept(certificate, []string{n.Name, n.address.String(), "localhost", "127.0.0.1", "::1"}) {
					c.report(n, "etcd.san:"+name, "Point etcd's clients to the node's name or address, then accept this.", "etcd's certificates have the SAN %s, and the inventory has no attribute for it.", name)
				}
			}
		}
	}
	slices.Sort(sans)
	c.clusterSection().set("cert_sans", slices.Compact(sans))
}

// copyKey adds a file of kubeadm's PKI to the pki directory. All control-plane nodes that have the
// file must agree. It returns nil if no node has the file.
func (c *converter) copyKey(from, to string, required bool) []byte {
	var first []byte
	for _, n := range c.masters {
		content, ok := n.read(pkiDir + "/" + from)
		switch {
		case !ok:
		case first == nil:
			first = content
			c.PKI[to] = File{Content: content, Secret: strings.HasSuffix(to, ".key")}
		case !bytes.Equal(bytes.TrimSpace(content), bytes.TrimSpace(first)):
			c.refuse(n, "Finish the rotation, so that all control-plane nodes have the same file.", "%s/%s differs between the control-plane nodes.", pkiDir, from)
		}
	}
	if block, _ := pem.Decode(first); block == nil && (required || first != nil) {
		c.refuse(nil, "Restore the file. kinstall supports no other certificatesDir.", "%s/%s is missing or invalid.", pkiDir, from)
		return nil
	}
	return first
}

func (n *node) certificate(name string) *x509.Certificate {
	content, _ := n.read(pkiDir + "/" + name)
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
