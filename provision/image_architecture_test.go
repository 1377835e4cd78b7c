package provision

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

func TestImageOfAnotherArchitecture(t *testing.T) {
	t.Parallel()
	const location = "example.org/app.tar"
	for stderr, want := range map[string]string{
		"ctr: image might be filtered out": "the archive has no image for linux/amd64",
		"ctr: no space left on device":     "no space left on device",
	} {
		releases := &localReleases{files: map[string]string{}}
		f := newFleet(t, fleet.Options{}, "shaolin")
		f.hosts["shaolin"].program(t, "ctr", "echo '"+stderr+"' >&2; exit 1\n")
		sum := releases.release(t, location, archive(t, map[string]string{"manifest.json": `[{"RepoTags":["example.org/app:1"]}]`}))
		f.step("shaolin", resource.Image{Reference: "example.org/app:1", Location: location, SHA256: sum})
		if _, err := f.withReleases(releases).Apply(t.Context(), f.everything(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: Apply: %v, want %q", stderr, err, want)
		}
	}
}
