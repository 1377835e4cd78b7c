package e2e

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// yearsLater simulates the passing of years by reissuing a cluster's certificates with an expiry
// date in the past. The CA certificates stay valid.
type yearsLater struct {
	issuers map[string]*x509.Certificate // the CA certificates, by subject
	keys    map[string]crypto.Signer
}

func newYearsLater(t *testing.T, pki string) *yearsLater {
	t.Helper()
	y := &yearsLater{issuers: map[string]*x509.Certificate{}, keys: map[string]crypto.Signer{}}
	certs, err := filepath.Glob(filepath.Join(pki, "*.crt"))
	if err != nil || len(certs) == 0 {
		t.Fatalf("no CAs in %s: %v", pki, err)
	}
	for _, path := range certs {
		cert, err := x509.ParseCertificate(decodePEM(t, path))
		if err != nil {
			t.Fatal(err)
		}
		key, err := x509.ParsePKCS8PrivateKey(decodePEM(t, strings.TrimSuffix(path, ".crt")+".key"))
		if err != nil {
			t.Fatal(err)
		}
		y.issuers[cert.Subject.String()], y.keys[cert.Subject.String()] = cert, key.(crypto.Signer)
	}
	return y
}

func decodePEM(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(content)
	if block == nil {
		t.Fatalf("%s has no PEM block", path)
	}
	return block.Bytes
}

var embedded = regexp.MustCompile(`(client-certificate-data: )(\S+)`)

// The method file returns the given file content, with each leaf certificate replaced by an expired
// copy.
func (y *yearsLater) file(t *testing.T, content []byte) []byte {
	t.Helper()
	content = embedded.ReplaceAllFunc(content, func(line []byte) []byte {
		parts := embedded.FindSubmatch(line)
		cert, err := base64.StdEncoding.DecodeString(string(parts[2]))
		if err != nil {
			t.Fatal(err)
		}
		return append(parts[1], base64.StdEncoding.EncodeToString(y.file(t, cert))...)
	})
	var aged bytes.Buffer
	for {
		block, rest := pem.Decode(content)
		if block == nil {
			return append(aged.Bytes(), content...)
		}
		if block.Type == "CERTIFICATE" {
			block.Bytes = y.cert(t, block.Bytes)
		}
		if err := pem.Encode(&aged, block); err != nil {
			t.Fatal(err)
		}
		content = rest
	}
}

func (y *yearsLater) cert(t *testing.T, der []byte) []byte {
	t.Helper()
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	issuer := cert.Issuer.String()
	if cert.IsCA || y.keys[issuer] == nil {
		return der
	}
	cert.NotBefore, cert.NotAfter = time.Now().AddDate(-2, 0, 0), time.Now().AddDate(-1, 0, 0)
	cert.SignatureAlgorithm = x509.UnknownSignatureAlgorithm // let x509 choose the algorithm from the issuer's key
	der, err = x509.CreateCertificate(rand.Reader, cert, y.issuers[issuer], cert.PublicKey, y.keys[issuer])
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// TestStateCertificatesEnded boots machines whose certificates have all expired, so that etcd, API
// servers and kubelets reject each other. One apply must recover the cluster.
func TestStateCertificatesEnded(t *testing.T) {
	partOf(t, "states")
	w := newWorld(t, "e2e-ended", kubernetes("hosts")...)
	s := &hostsStory{world: w, blocks: map[string]string{}}
	s.remove(t, "hengshan")
	w.edit(t, "endpoint = ", "cert_auto_renew = false\n  endpoint = ")
	w.apply(t)
	w.create(t, staysWorkload)

	w.bootWithExpiredCertificates(t, "shaolin", "wudang", "emei", "huashan")
	t.Logf("renewed in %s", w.apply(t).elapsed.Round(100*time.Millisecond))
	eventually(t, 2*time.Minute, "pods on all nodes answer", func() string {
		return w.missingFor(t, map[string]string{"shaolin": "10.88.0.11", "huashan": "10.88.0.14"})
	})
	w.unchanged(t)
}

// bootWithExpiredCertificates replaces the certificates of machines with expired ones, cuts the
// power, and boots the machines again.
func (w *world) bootWithExpiredCertificates(t *testing.T, hosts ...string) {
	t.Helper()
	years := newYearsLater(t, filepath.Join(w.dir, "pki"))
	for _, host := range hosts {
		files := w.ssh(t, host, "systemctl stop kubelet 'kinstall-renewal.*'; grep -rlE 'BEGIN CERTIFICATE|client-certificate-data' /etc/etcd /etc/haproxy/*.crt /etc/kubernetes /etc/kinstall /var/lib/kubelet/pki 2>/dev/null; true")
		for path := range strings.Lines(files) {
			path = strings.TrimSpace(path)
			before := []byte(strings.TrimSuffix(w.ssh(t, host, "cat "+path+" && echo end"), "end"))
			if after := years.file(t, before); !bytes.Equal(before, after) {
				w.upload(t, host, "/root/aged", after)
				w.ssh(t, host, "cat /root/aged >"+path+" && rm /root/aged") // overwrite in place to keep the owner and mode
			}
		}
	}
	for _, host := range hosts {
		if err := w.lab.Stop(t.Context(), host); err != nil {
			t.Fatal(err)
		}
	}
	for _, host := range hosts {
		if err := w.lab.Start(t.Context(), host); err != nil {
			t.Fatal(err)
		}
	}
}
