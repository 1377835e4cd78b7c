package runtimes

import (
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/internal/shelltest"
)

// TestRuntimeConformance checks what callers expect of every Runtime. The end-to-end tests run the
// scripts with the real runtimes.
func TestRuntimeConformance(t *testing.T) {
	const image = shelltest.Hostile
	for _, kind := range inventory.RuntimeKinds() {
		t.Run(kind, func(t *testing.T) {
			r := Find(kind)
			if r == nil || r.Kind() != kind || Find(r.Unit()) != r {
				t.Fatalf("the runtime is not found by its kind and its unit: %v", r)
			}
			shelltest.Parse(t, "RepairLayers", r.RepairLayers())
			// The runtime is not installed, so nothing may claim that it works or has an image.
			for name, script := range map[string]string{"Check": r.Check(), "Import": "upload=archive\n" + r.Import(image, []string{"other"})} {
				shelltest.Parse(t, name, script)
				if _, _, err := shelltest.Run(t, script); err == nil {
					t.Errorf("%s succeeds", name)
				}
			}
			for name, script := range map[string]string{
				"Adopt":            r.Adopt(image, image, []string{image}),
				"StopPods":         r.LimitCommands() + r.StopPods() + `printf %s "$left"`,
				"RemoveContainers": r.RemoveContainers(false) + r.RemoveContainers(true),
				"RemoveImage":      r.RemoveImage(image),
			} {
				shelltest.Parse(t, name, script)
				if out, _, _ := shelltest.Run(t, script); out != "" {
					t.Errorf("%s prints %q", name, out)
				}
			}
		})
	}
}
