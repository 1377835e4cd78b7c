package render

import (
	"io"
	"slices"
	"strings"
)

// Format is an output format for a Document.
type Format struct {
	Name  string // as on the command line
	Write func(io.Writer, Document, Options) error
	// Pages is true if the output is for a terminal and may go through a pager.
	Pages bool
}

// formats lists all formats. The first is the default.
var formats = []Format{
	{Name: "text", Write: Text, Pages: true},
	{Name: "json", Write: func(w io.Writer, doc Document, _ Options) error { return JSON(w, doc) }},
	{Name: "markdown", Write: Markdown},
	{Name: "html", Write: HTML},
}

// FormatNames returns the names that Lookup accepts.
func FormatNames() []string {
	var names []string
	for _, f := range formats {
		names = append(names, f.Name)
	}
	return names
}

// Lookup finds a format by its name.
func Lookup(name string) (Format, bool) {
	i := slices.IndexFunc(formats, func(f Format) bool { return f.Name == name })
	if i < 0 {
		return Format{}, false
	}
	return formats[i], true
}

// WithCode appends the code of a problem, risk or finding to the first line of its message.
func WithCode(message, code string) string {
	if code == "" {
		return message
	}
	first, _, _ := strings.Cut(message, "\n")
	return first + " [" + code + "]" + message[len(first):]
}
