package english

import "testing"

func TestAgreement(t *testing.T) {
	for n, want := range []string{"0 hosts, 0 are", "1 host, 1 is", "2 hosts, 2 are"} {
		if got := Count(n, "host") + ", " + Agree(n, "is", "are"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
