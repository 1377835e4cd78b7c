package resource

import "slices"

// fieldLayers is the name of the Field that RepairLayers adds to a Change. RepairsLayers recognizes
// a repair by this name.
const fieldLayers = "layers"

// RepairLayers extends the Change of an Image, so that it also repairs deleted image layers. The
// apply first removes the containerd snapshots whose directories are missing. It then imports the
// image, and containerd unpacks those layers again.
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
