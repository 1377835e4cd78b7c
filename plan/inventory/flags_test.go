package inventory

import (
	"slices"
	"strings"
	"testing"
)

// A flag in removedFlags must not be listed for the Kubernetes version that removed it, or for any
// later version.
func TestRemovedFlags(t *testing.T) {
	for _, minor := range SupportedMinors() {
		for _, row := range removedFlags {
			for _, program := range strings.Fields(row.programs) {
				for _, flag := range strings.Fields(row.flags) {
					if _, say := removal(program, flag, minor+".0"); say != "" && slices.Contains(known(program, minor+".0"), flag) {
						t.Errorf("%s %s has %s", program, minor, flag)
					}
				}
			}
		}
	}
}
