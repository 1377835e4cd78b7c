package provision

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

var mirrorAddress = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.77"), inventory.MirrorPort)

// The function mirrored transfers two files to several hosts, with the first host as the mirror. It
// calls the given function each time a host has received a file, and returns the numbers of uploads
// and warnings.
func mirrored(t *testing.T, hosts int, meanwhile func()) (uploads, warnings int32) {
	t.Helper()
	var names []string
	for i := range hosts {
		names = append(names, fmt.Sprint("host", i))
	}
	var sent, warned atomic.Int32
	f := newFleet(t, fleet.Options{Log: func(text string) {
		if t.Log(text); strings.Contains(text, "can't download from the mirror host host0") {
			warned.Add(1)
		}
	}}, names...)
	f.inventory.Artifacts.MirrorHosts = names[:1]
	releases := &localReleases{files: map[string]string{}}
	files := map[string]string{"kubelet": "\x00KUBELET\r\n", "etcd": "ETCD"}
	for file, content := range files {
		digest := releases.release(t, "example.org/"+file, []byte(content))
		for _, name := range names {
			f.step(name, resource.Artifact{Name: file, Version: "1", Location: "example.org/" + file, SHA256: digest, Members: []resource.Member{{To: f.hosts[name].path("/usr/bin/" + file)}}})
		}
	}
	delta := f.survey(t)
	f.Machines["host0"].Host.Address = mirrorAddress.Addr()
	e := f.withReleases(releases)
	e.Notify = func(event Event) {
		switch {
		case strings.HasPrefix(event.Text, "uploading"):
			sent.Add(1)
		case event.Text == "installing":
			meanwhile()
		}
	}
	if _, err := e.Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	for name, h := range f.hosts {
		for file, content := range files {
			if got := h.read(t, h.path("/usr/bin/"+file)); got != content {
				t.Errorf("%s has %q as %s", name, got, file)
			}
		}
	}
	return sent.Load(), warned.Load()
}

func TestMirrorHosts(t *testing.T) {
	t.Parallel()
	needLab(t)
	withoutKey := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	uploads, warnings := mirrored(t, 20, func() {
		if _, err := withoutKey.Get("https://" + mirrorAddress.String() + "/" + resource.SHA256([]byte("ETCD"))); err == nil {
			t.Error("a client without the key is served")
		}
	})
	if uploads != 2 || warnings != 0 {
		t.Errorf("two files for twenty hosts: %d uploads, %d warnings", uploads, warnings)
	}

	var other net.Listener
	for tick, end := time.Tick(50*time.Millisecond), time.Now().Add(30*time.Second); other == nil; {
		if other, _ = net.Listen("tcp", mirrorAddress.String()); (<-tick).After(end) {
			t.Fatal("the server has outlived the apply")
		}
	}
	defer other.Close()
	go http.Serve(other, http.NotFoundHandler())
	if _, warnings := mirrored(t, 3, func() {}); warnings != 3 {
		t.Errorf("with the port taken, three hosts have %d warnings", warnings)
	}
}

// Each failed download takes half a minute if a firewall drops the packets, and the hosts try in turn.
func TestMirrorIsGivenUpAfterThreeFailures(t *testing.T) {
	needLab(t)
	t.Parallel()
	names := []string{"host0", "host1", "host2", "host3", "host4", "host5"}
	f := newFleet(t, fleet.Options{Log: func(string) {}}, names...)
	f.inventory.Artifacts.MirrorHosts = names[:1]
	releases := &localReleases{files: map[string]string{}}
	digest, attempts := releases.release(t, "example.org/kubelet", []byte("KUBELET")), filepath.Join(t.TempDir(), "attempts")
	for name, h := range f.hosts {
		h.program(t, "curl", "echo >>"+attempts+"; exit 28")
		f.step(name, resource.Artifact{Name: "kubelet", Version: "1", Location: "example.org/kubelet", SHA256: digest, Members: []resource.Member{{To: h.path("/usr/bin/kubelet")}}})
	}
	delta := f.survey(t)
	f.Machines["host0"].Host.Address = netip.MustParseAddr("127.0.0.78")
	if _, err := f.withReleases(releases).Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	if lines, _ := os.ReadFile(attempts); len(lines) != 3 {
		t.Errorf("%d hosts tried the mirror", len(lines))
	}
}
