package release

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestDigestsStopWithoutANetwork(t *testing.T) {
	gone := httptest.NewTLSServer(nil)
	gone.Close()
	s, err := New(Config{CacheDir: t.TempDir(), Source: gone.URL})
	if err != nil {
		t.Fatal(err)
	}
	s.backoff = func(int) time.Duration { return 0 }
	var wanted []Wanted
	for i := range 11 {
		location := fmt.Sprint("example.com/file", i)
		wanted = append(wanted, Wanted{Name: location, Location: location, ChecksumLocation: location + ".sha256"})
	}
	if _, err := s.Digests(t.Context(), wanted); !strings.HasPrefix(fmt.Sprint(err), "11 digests can't be looked up") || strings.Count(err.Error(), "refused") != 1 {
		t.Errorf("got %v, want one error", err)
	}
}
