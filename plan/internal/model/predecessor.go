package model

import (
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// Predecessor describes another installer's part of a host. It is an extension point: a command adds
// it to the host's facts before planning. The zero value stands for a host that has no such part.
type Predecessor struct {
	Installed bool // the other installer made the host part of a running cluster
	// Services holds the units and static pods that still run with the other installer's files. Each
	// has the files that kinstall disables when it starts its own version of the service.
	Services map[resource.ID][]string
	// Keyring holds the encryption keys of the other installer's API server. It is nil if that server
	// does not run or does not encrypt, and empty if its keys can't be read.
	Keyring resource.Keyring
	// Overridden lists the fields of the kubelet's configuration file that the running kubelet ignores.
	Overridden []string
}

var predecessorKey = fact.Key{Kind: "predecessor"}

// AddTo stores the predecessor in a host's facts.
func (p Predecessor) AddTo(facts fact.Set) { facts.Put(predecessorKey, p) }

// PredecessorOf returns the predecessor that AddTo has stored in a host's facts.
func PredecessorOf(facts fact.Set) Predecessor {
	p, _ := facts.Answer(predecessorKey).(Predecessor)
	return p
}

// Runs reports whether a service still runs with the other installer's files.
func (p Predecessor) Runs(service resource.ID) bool {
	_, runs := p.Services[service]
	return runs
}
