package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
)

// secretValues lists, by add-on, the values that must name a Secret. For each missing value, the
// chart uses a publicly known credential, or generates one during rendering.
var secretValues = map[string][]string{
	"harbor": {
		"existingSecretAdminPassword", "existingSecretSecretKey", "database.external.existingSecret", "jobservice.existingSecret",
		"core.existingSecret", "core.existingXsrfSecret", "core.secretName", "registry.existingSecret", "registry.credentials.existingSecret",
	},
}

// TestRecipes checks each add-on recipe in guides/addon-recipes.md. The recipe must be valid when
// it is added to an inventory, and limitations.md must state how thoroughly it was tested.
func TestRecipes(t *testing.T) {
	page, err := os.ReadFile("guides/addon-recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	base, err := os.ReadFile("../inventories/single.hcl")
	if err != nil {
		t.Fatal(err)
	}
	hclBlock := regexp.MustCompile("(?s)```hcl\n(.*?)```")
	for _, recipe := range strings.Split(string(page), "\n## ")[1:] {
		title, _, _ := strings.Cut(recipe, "\n")
		t.Run(title, func(t *testing.T) {
			if !strings.Contains(read(t, "getting-started/limitations.md"), "addon-recipes.md#"+anchorOf(title)+")") {
				t.Error("limitations.md does not state how far the recipe was tested")
			}
			blocks := hclBlock.FindAllStringSubmatch(recipe, -1)
			if len(blocks) != 1 {
				t.Fatalf("the recipe has %d HCL blocks, want 1", len(blocks))
			}
			path := filepath.Join(t.TempDir(), "inventory.hcl")
			if err := os.WriteFile(path, []byte(string(base)+blocks[0][1]), 0o600); err != nil {
				t.Fatal(err)
			}
			inv, _, diags := inventory.Load(path, inventory.Options{HomeDir: t.TempDir()})
			if diags.HasErrors() {
				t.Fatal(diags)
			}
			for _, a := range inv.Addons {
				for _, name := range secretValues[a.Name] {
					var value any = a.Values
					for key := range strings.SplitSeq(name, ".") {
						parent, _ := value.(map[string]any)
						value = parent[key]
					}
					if secret, _ := value.(string); !strings.Contains(recipe, "\n| `"+secret+"` |") {
						t.Errorf("the value %s does not name a Secret from the recipe's table", name)
					}
				}
			}
		})
	}
}
