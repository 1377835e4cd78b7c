package inventory

// Component carries what a user adds to a Kubernetes component.
type Component struct {
	// Args are extra command line flags, name without dashes → value. They win
	// over kinstall's own; flags that would break the cluster's promises are
	// refused in validation.
	Args map[string]string
}

func componentBlock(name, program, flag, value string, owned func() []owned) *block {
	example := `{ "` + flag + `" = ` + value + ` }`
	return &block{
		name:    name,
		doc:     "Additional flags for " + program + ".",
		example: name + " {\n  args = " + example + "\n}",
		attrs: []attr{
			{name: "args", kind: args(owned),
				doc:     "Flags by name, without leading dashes. They override kinstall's defaults. You can't set the flags that kinstall manages.",
				example: example},
		},
	}
}
