package model

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// DestructiveChange is an effect of a delta that the user must see before confirming it.
type DestructiveChange struct {
	Code    string // see Problem
	Impact  inventory.Impact
	Summary string // a full sentence that names the hosts or objects
	Hint    string // how to avoid the effect or prepare for it; may be empty
}

// DestructiveFor returns one DestructiveChange. Its summary is the format string with all
// subjects, such as host names, in place of %s. It returns nil if there are no subjects.
func DestructiveFor(code string, subjects []string, impact inventory.Impact, format, hint string) []DestructiveChange {
	if len(subjects) == 0 {
		return nil
	}
	return []DestructiveChange{{Code: code, Impact: impact, Summary: fmt.Sprintf(format, strings.Join(subjects, ", ")), Hint: hint}}
}

// HealthFinding is a defect of the running cluster, or a check that could not run. Unlike a
// Problem, it does not block an apply, because the apply may fix the defect.
type HealthFinding struct {
	Code    string `json:"code,omitempty"` // see Problem
	Host    string `json:"host"`           // or "(cluster)"
	Summary string `json:"summary"`
	Hint    string `json:"hint,omitempty"`
	// True if the check could not run. The summary says why.
	Unknown bool `json:"unknown,omitempty"`
	// Repair is the step of this plan that repairs the defect, if there is one.
	Repair StepID `json:"repair,omitempty"`
	// Work is what that step does in addition to its own change, or nil.
	Work *resource.Repair `json:"-"`
}

// Disruption is a setting change that apply makes although it can cause harm.
type Disruption struct {
	Problem
	Setting string // the setting's name, as in inventory.ChangeRule
	Impact  inventory.Impact
	Hosts   []string // hosts on which the setting changes; empty for a cluster-wide setting
}

// Problem is a finding that must be fixed before the plan can be applied.
type Problem struct {
	// Code names the type of problem. Users search for it and CI jobs test it, so it never changes.
	// docs/reference/codes.md lists all codes.
	Code    string `json:"code,omitempty"`
	Host    string `json:"host"`
	Step    StepID `json:"step,omitempty"` // the step that the problem concerns, if any
	Summary string `json:"summary"`
	Hint    string `json:"hint,omitempty"`
}

// These codes are compared by another package than the one that reports them.
const (
	CodeStepRefused  = "step-refused"      // the resource of Problem.Step can't be compared or changed
	CodeOtherCluster = "other-cluster"     // the host's state file has another cluster's name
	CodeDNSAddress   = "dns-address-range" // the DNS address is outside the cluster's service range
)

// Findings is what a stage of planning reports to the user.
type Findings struct {
	Problems []Problem // they block the apply
	Risks    []Problem // warnings to review before the apply
	Health   []HealthFinding
}

// Add appends the findings of another stage.
func (f *Findings) Add(other Findings) {
	f.Problems, f.Risks, f.Health = append(f.Problems, other.Problems...), append(f.Risks, other.Risks...), append(f.Health, other.Health...)
}
