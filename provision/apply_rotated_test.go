package provision

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/daemons"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// With certificate rotation, the kubelet reads its certificate and key through a symlink. kinstall
// stores a new or an existing certificate and key at the symlink's target. Removing the resource
// deletes all of its files.
func TestRotatedCertificateEndToEnd(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", "echo \"$@\" >> "+h.path("/systemctl")+"\n")
	ca := resource.Authority{Name: plan.AuthorityKubernetes, CommonName: "kubernetes-ca", Validity: 24 * time.Hour}
	link := h.path("/var/lib/kubelet/pki/kubelet-client-current.pem")
	describe := func(rotated bool) plan.StepID {
		f.steps = nil
		ca.Exists = f.authorities.Exists(ca.Name)
		created := f.step(plan.Operator, ca)
		planned := resource.Certificate{
			Path: h.path("/var/lib/kubelet/pki/kubelet-client.crt"), KeyPath: h.path("/var/lib/kubelet/pki/kubelet-client.key"),
			Authority: ca.Name, Issuer: f.authorities.Certificate(ca.Name),
			CommonName: "system:node:shaolin", Organization: []string{"system:nodes"}, Client: true,
			Validity: 12 * time.Hour, RenewBefore: time.Hour,
		}
		if !rotated {
			return f.step("shaolin", planned, created)
		}
		wanted := planned
		wanted.Path, wanted.KeyPath = link, link
		return f.step("shaolin", resource.RotatedCertificate{Wanted: wanted, Takes: resource.Pair{Path: planned.Path, KeyPath: planned.KeyPath}, Unit: "kubelet.service"}, created)
	}
	again := func(rotated bool) plan.StepID {
		f.reconnect(t, fleet.Options{})
		return describe(rotated)
	}
	whole := func(what string) string {
		t.Helper()
		info, err := os.Lstat(link)
		if err != nil || info.Mode().Type() != os.ModeSymlink {
			t.Fatalf("%s: %v, %v", what, info, err)
		}
		if info, err = os.Stat(link); err != nil || info.Mode().Perm() != 0o600 {
			t.Fatalf("%s: %v, %v", what, info, err)
		}
		pair := h.read(t, link)
		if err := fits([]byte(pair), []byte(pair)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		return pair
	}

	describe(false)
	f.mustApply(t, f.survey(t))
	planned := h.read(t, h.path("/var/lib/kubelet/pki/kubelet-client.crt"))

	// Turn rotation on. The node must keep its current certificate.
	rotated := again(true)
	delta := f.survey(t)
	f.mustApply(t, delta)
	if pair := whole("taken over"); pair[:len(planned)] != planned {
		t.Error("the node has another certificate than before")
	}
	if left, _ := filepath.Glob(h.path("/var/lib/kubelet/pki/kubelet-client.*")); len(left) > 0 {
		t.Errorf("the planned one is still there: %v", left)
	}
	again(true)
	if found := changes(f.survey(t)); len(found) > 0 {
		t.Errorf("the second plan changes %v", found)
	}

	// A certificate that the kubelet has renewed by itself causes no change in the plan. An invalid
	// certificate is replaced.
	other := h.path("/var/lib/kubelet/pki/kubelet-client-2026-06-01-12-00-00.pem")
	if err := os.WriteFile(other, []byte(whole("before")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(link); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(other, link); err != nil {
		t.Fatal(err)
	}
	again(true)
	if found := changes(f.survey(t)); len(found) > 0 {
		t.Errorf("a renewed certificate is drift: %v", found)
	}
	if err := os.WriteFile(other, []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	again(true)
	delta = f.survey(t)
	if diff := cmp.Diff(map[plan.StepID]resource.Action{rotated: resource.Replace}, changes(delta)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	f.mustApply(t, delta)
	if pair := whole("reissued"); pair[:len(planned)] == planned {
		t.Error("the certificate was not reissued")
	}

	// systemctl is called once to save the original state of the services, and otherwise only to
	// restart the kubelet.
	if told := h.read(t, h.path("/systemctl")); told != "show --property=ActiveState,UnitFileState -- containerd.service\nis-active --quiet -- kubelet.service\nrestart -- kubelet.service\n" {
		t.Errorf("systemctl was told %q", told)
	}

	// Turn rotation off again.
	again(false)
	f.mustApply(t, f.survey(t))
	left, err := filepath.Glob(h.path("/var/lib/kubelet/pki/*"))
	if diff := cmp.Diff([]string{h.path("/var/lib/kubelet/pki/kubelet-client.crt"), h.path("/var/lib/kubelet/pki/kubelet-client.key")}, left); diff != "" || err != nil {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}
}

// When rotation is turned on, kinstall reuses the node's existing certificate. If that certificate
// has changed since the plan, the step fails as stale.
func TestRotatedCertificateIsStale(t *testing.T) {
	m, h := machineOf(t)
	taken := resource.Pair{Path: h.path("/a.crt"), KeyPath: h.path("/a.key")}
	if err := os.WriteFile(taken.Path, []byte("other"), 0o600); err != nil {
		t.Fatal(err)
	}
	link := h.path("/a-current.pem")
	task := &step.Task{Machine: m, Change: &resource.Change{Action: resource.Create, Evidence: resource.SHA256([]byte("planned"))}}
	_, err := new(daemons.Appliers).RotatedCertificate(t.Context(), task, resource.RotatedCertificate{Wanted: resource.Certificate{Path: link}, Takes: taken})
	if _, there := os.Lstat(link); err == nil || there == nil {
		t.Errorf("%v, %v", err, there)
	}
}

// This test switches a kubelet from a serving certificate that kinstall issued to one that the
// kubelet requests itself. The kubelet keeps the old certificate until its rolling update. If the
// certificate is unusable, kinstall makes the kubelet request a new one.
func TestRequestedCertificate(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", "echo \"$@\" >> "+h.path("/systemctl")+"\n")
	h.file(t, "/systemctl", "")
	h.file(t, "/kubelet.crt", "of somebody else")
	wanted := resource.Certificate{Path: h.path("/kubelet-server-current.pem"), KeyPath: h.path("/kubelet-server-current.pem"), CommonName: "system:node:shaolin", Server: true}
	f.step("shaolin", resource.RotatedCertificate{Wanted: wanted, Takes: resource.Pair{Path: h.path("/kubelet.crt"), KeyPath: h.path("/kubelet.key")}, Unit: "kubelet.service", Requested: true})
	f.mustApply(t, f.survey(t))
	if told := h.read(t, h.path("/systemctl")); told != "" || h.read(t, h.path("/kubelet.crt")) == "" {
		t.Errorf("systemctl was told %q", told)
	}
	h.file(t, "/pair.pem", "garbage")
	if err := os.Symlink(h.path("/pair.pem"), wanted.Path); err != nil {
		t.Fatal(err)
	}
	f.reconnect(t, fleet.Options{})
	f.mustApply(t, f.survey(t))
	if told := h.read(t, h.path("/systemctl")); !strings.Contains(told, "restart -- kubelet.service") {
		t.Errorf("systemctl was told %q", told)
	}
	if _, err := os.Lstat(wanted.Path); err == nil {
		t.Error("the kubelet would find what it can't use")
	}
}
