package pki

import (
	"regexp"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
)

// The password has VRRP's maximum length and no special characters. It is deterministic, differs
// between keys, and reveals nothing of the key.
func TestVRRPPassword(t *testing.T) {
	form := regexp.MustCompile(`^auth_pass [A-Za-z0-9_-]{8}\n$`)
	seen := map[string]bool{}
	for range 3 {
		s := open(t, filled(t, "service-account"))
		line, err := s.Bytes("service-account", resource.PartVRRPPassword)
		if err != nil || !form.Match(line) {
			t.Fatalf("%q, %v", line, err)
		}
		again, _ := s.Bytes("service-account", resource.PartVRRPPassword)
		if string(again) != string(line) || s.SHA256("service-account", resource.PartVRRPPassword) != resource.SHA256(line) {
			t.Errorf("%q, then %q", line, again)
		}
		seen[string(line)] = true
	}
	if len(seen) < 2 {
		t.Errorf("all keys have the same password: %v", seen)
	}
}
