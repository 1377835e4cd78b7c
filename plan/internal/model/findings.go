package model

import (
	"fmt"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
)

// DestructiveChange is an effect of a delta that the user must see before confirming it.
type DestructiveChange struct {
	Impact  inventory.Impact
	Summary string // a full sentence that names the hosts or objects
	Hint    string // how to avoid the effect or prepare for it; may be empty
}

// DestructiveFor returns one DestructiveChange. Its summary is the format string with all
// subjects, such as host names, in place of %s. It returns nil if there are no subjects.
func DestructiveFor(subjects []string, impact inventory.Impact, format, hint string) []DestructiveChange {
	if len(subjects) == 0 {
		return nil
	}
	return []DestructiveChange{{impact, fmt.Sprintf(format, strings.Join(subjects, ", ")), hint}}
}

// HealthFinding is a defect of the running cluster, or a check that could not run. Unlike a
// Problem, it does not block an apply, because the apply may fix the defect.
type HealthFinding struct {
	Host    string `json:"host"` // or "(cluster)"
	Summary string `json:"summary"`
	Hint    string `json:"hint,omitempty"`
	// True if the check could not run. The summary says why.
	Unknown bool `json:"unknown,omitempty"`
	// Repair is the step of this plan that repairs the defect, if there is one.
	Repair StepID `json:"repair,omitempty"`
}

// This file enforces inventory.ChangeRules, which define the settings that can't change or that
// cause harm when they change. The functions in settings_*.go read the current value of each
// setting from the hosts and the API. They need no copy of the previous inventory, so they work
// from any directory and on clusters that earlier versions of kinstall installed.

// Disruption is a setting change that apply makes although it can cause harm.
type Disruption struct {
	Problem
	Setting string // the setting's name, as in inventory.ChangeRule
	Impact  inventory.Impact
	Hosts   []string // hosts on which the setting changes; empty for a cluster-wide setting
}

// Problem is a finding that must be fixed before the plan can be applied.
type Problem struct {
	Host    string `json:"host"`
	Summary string `json:"summary"`
	Hint    string `json:"hint,omitempty"`
}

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
