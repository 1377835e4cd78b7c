package inventory

import (
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
)

// A flag in RemovedFlags must not be listed for the Kubernetes version that removed it, or for any
// later version.
func TestRemovedFlags(t *testing.T) {
	for _, minor := range SupportedMinors() {
		for _, row := range upstream.RemovedFlags {
			for _, program := range strings.Fields(row.Programs) {
				for _, flag := range strings.Fields(row.Flags) {
					if _, say := upstream.Removal(program, flag, minor+".0"); say != "" && slices.Contains(upstream.Flags(program, minor+".0"), flag) {
						t.Errorf("%s %s has %s", program, minor, flag)
					}
				}
			}
		}
	}
}
