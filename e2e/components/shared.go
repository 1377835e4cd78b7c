package components

import (
	"fmt"
	"io"
)

// sharedKubernetes is the version of the Kubernetes libraries in kinstall's go.mod.
const sharedKubernetes = "v0.37.3"

// sharedModules are kinstall's versions of client-go and of the modules below it in which the
// components differ. Go reuses a compiled package only if all of its dependencies have the same
// versions, so a component that requires these does not compile client-go again.
var sharedModules = []moduleVersion{
	{"github.com/go-errors/errors", "v1.5.1"},
	{"github.com/go-logr/logr", "v1.4.4"},
	{"github.com/google/gnostic-models", "v0.7.1"},
	{"go.yaml.in/yaml/v3", "v3.0.5"},
	{"golang.org/x/crypto", "v0.58.0"},
	{"golang.org/x/net", "v0.62.0"},
	{"golang.org/x/oauth2", "v0.36.0"},
	{"golang.org/x/sync", "v0.24.0"},
	{"golang.org/x/sys", "v0.49.0"},
	{"golang.org/x/term", "v0.47.0"},
	{"golang.org/x/text", "v0.43.0"},
	{"golang.org/x/time", "v0.15.0"},
	{"google.golang.org/protobuf", "v1.36.12"},
	{"k8s.io/api", sharedKubernetes},
	{"k8s.io/apimachinery", sharedKubernetes},
	{"k8s.io/client-go", sharedKubernetes},
	{"sigs.k8s.io/kustomize/kyaml", "v0.21.2"},
}

// newerModules are the versions that a component requires, and that would override sharedModules.
var newerModules = []moduleVersion{
	{"github.com/fxamacker/cbor/v2", "v2.9.4"},
	{"golang.org/x/oauth2", "v0.37.0"},
	{"golang.org/x/time", "v0.16.0"},
}

// writeSharedModules writes the directives of a go.mod that select sharedModules.
func writeSharedModules(w io.Writer) {
	for _, m := range sharedModules {
		fmt.Fprintf(w, "\nrequire %s %s\n", m.Path, m.Version)
	}
	for _, m := range newerModules {
		fmt.Fprintf(w, "\nexclude %s %s\n", m.Path, m.Version)
	}
}
