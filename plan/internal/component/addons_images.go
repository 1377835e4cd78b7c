package component

import (
	"slices"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/kinstall/kinstall/plan/inventory"
)

// PulledImages returns the images of add-ons that nodes have to pull from a registry. The contents
// map holds the manifests and the rendered charts. Its keys are the names that ManifestsOf returns.
func PulledImages(inv *inventory.Inventory, contents map[string][]byte) []string {
	there := map[string]bool{}
	for _, r := range Releases(inv) {
		there[fullName(r.Image)] = true
	}
	var missing []string
	for _, a := range inv.Addons {
		for _, path := range ManifestsOf(a) {
			objects, _ := ManifestObjects(contents[path]) // the commands validate and plan report invalid manifests
			for _, o := range objects {
				for _, image := range imagesIn(map[string]any(o.object)) {
					if !there[fullName(image)] {
						missing = append(missing, image)
					}
				}
			}
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing)
}

// imagesIn returns the images of all containers and init containers that occur at any depth in a
// decoded JSON value.
func imagesIn(value any) (images []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, below := range value {
			if containers, ok := below.([]any); ok && (key == "containers" || key == "initContainers") {
				for i := range containers {
					if image := object(value).text(key, i, "image"); image != "" {
						images = append(images, image)
					}
				}
			}
			images = append(images, imagesIn(below)...)
		}
	case []any:
		for _, below := range value {
			images = append(images, imagesIn(below)...)
		}
	}
	return images
}

// fullName adds the default registry and tag to an image's name.
func fullName(image string) string {
	reference, err := name.ParseReference(image)
	if err != nil {
		return image
	}
	return reference.Name()
}
