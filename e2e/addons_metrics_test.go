package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// metricsServer installs the metrics-server add-on and checks that `kubectl top` shows all nodes.
// It then checks that removing the add-on deletes its APIService.
func metricsServer(t *testing.T, w *world) {
	w.readyAddon(t, "metrics-server", map[string]string{components.MetricsServer: w.imageArchive(components.MetricsServer)}, func() {
		took := eventually(t, 2*time.Minute, "kubectl top shows all nodes", func() string {
			r := w.kubectl(t, "top", "nodes")
			if r.code == 0 && strings.Contains(r.stdout, "huashan") && strings.Contains(r.stdout, "hengshan") && !strings.Contains(r.stdout, "<unknown>") {
				return ""
			}
			return r.String()
		})
		t.Logf("all nodes are shown %s after the apply", took.Round(time.Second))
	})
	if left := w.mustKubectl(t, "get", "apiservice", "v1beta1.metrics.k8s.io", "--ignore-not-found"); left != "" {
		t.Errorf("left: %s", left)
	}
}

// imageArchive returns the path of an image's archive in the mirror.
func (w *world) imageArchive(image string) string {
	return filepath.Join(w.mirror.Dir, strings.Replace(image, ":", "/", 1)+".tar")
}

// readyAddon installs one of the example add-ons in inventories/addons, calls works() to test it,
// and removes the add-on. The argument "archives" maps the add-on's images to archive files, which
// are needed because the air-gapped bundle does not contain these images.
func (w *world) readyAddon(t *testing.T, name string, archives map[string]string, works func()) {
	t.Helper()
	inMirror(t, (*components.Builder).BuildAddons)
	manifest, err := filepath.Abs("../inventories/addons/" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	list := func(v any) string { // JSON is also valid HCL
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	addon := fmt.Sprintf("\naddon %q {\n  manifests = [%q]\n  images    = %s\n}\n", name, manifest, list(slices.Sorted(maps.Keys(archives))))
	const source = `source = "site"`
	more := source + "\n  images = " + list(archives)
	w.edit(t, source, more)
	w.edit(t, routesBlock, routesBlock+"\n"+addon)
	w.apply(t)
	works()
	w.unchanged(t)

	w.edit(t, addon, "")
	w.edit(t, more, source)
	w.apply(t)
	w.unchanged(t)
}
