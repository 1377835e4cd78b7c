package resource

import "slices"

// fieldLayers is the field of an Image's change that also repairs containerd's snapshots.
const fieldLayers = "layers"

// RepairLayers extends the change of an Image: before the import, containerd's snapshots
// with deleted directories are removed, so that containerd unpacks those layers again.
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
