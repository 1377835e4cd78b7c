package inventory

// Component holds the user's settings for a control-plane component.
type Component struct {
	// Args are additional flags, by name without leading dashes. They override kinstall's defaults.
	// Validation rejects the flags that kinstall must control.
	Args map[string]string
	// Files and Mounts are added to the component's pod.
	Files  []*ComponentFile
	Mounts []*Mount
}

func componentBlock(name, program, flag, value string, owned func() []owned) *block {
	example := `{ "` + flag + `" = ` + value + ` }`
	return &block{
		name:    name,
		doc:     "Additional flags, files and mounts for " + program + ".",
		example: name + " {\n  args = " + example + "\n}",
		attrs: []attr{
			{name: "args", kind: args(owned),
				doc:     "Flags by name, without leading dashes. They override kinstall's defaults. You can't set the flags that kinstall manages.",
				example: example},
		},
		blocks: []*block{componentFileBlock(), mountBlock()},
	}
}
