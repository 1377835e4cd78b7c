package pipeline

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
)

func TestLargeFileIsNotCut(t *testing.T) {
	path := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(path, make([]byte, 20<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, inv := range []*inventory.Inventory{{}, {Addons: []*inventory.Addon{{Manifests: []string{path}}}}} {
		if content, err := readOperatorFile(t.Context(), inv, path, nil); !strings.Contains(fmt.Sprint(err), "larger than 16 MiB") {
			t.Errorf("got %d bytes and the error %v", len(content), err)
		}
	}
}
