package resource

import "slices"

// fieldLayers names the field that marks an Image's change as a repair of containerd's snapshots.
const fieldLayers = "layers"

// RepairLayers adds a repair to the change of an Image. Before the import, the repair removes the
// containerd snapshots whose directories were deleted. containerd then unpacks those layers again.
func (c *Change) RepairLayers() {
	if c.Action == NoOp {
		c.Action = Replace
	}
	c.because(Drift, "image layers were deleted on the host; the snapshots that depend on them are removed, including the writable layers of containers")
	c.Fields = append(c.Fields, Field{Name: fieldLayers, Before: "missing", After: "unpacked again"})
}

// RepairsLayers reports whether RepairLayers was called.
func (c Change) RepairsLayers() bool {
	return slices.ContainsFunc(c.Fields, func(f Field) bool { return f.Name == fieldLayers })
}
