package preflight

import (
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/internal/model"
)

// CheckClocks reports hosts whose clock differs too much from the local machine's clock. If all
// hosts differ by about the same amount, the local clock is probably wrong, and CheckClocks reports
// that instead.
func CheckClocks(p *model.Index, observed model.Observed, unreachable map[string]error) []model.Problem {
	limit := p.Inventory.Preparation.MaxClockSkew
	if limit <= 0 {
		return nil
	}
	var problems []model.Problem
	var least, most time.Duration
	asked := 0
	for _, name := range p.Hosts() {
		if _, ok := p.Host(name); !ok || unreachable[name] != nil {
			continue
		}
		skew := observed.Hosts[name].Skew
		if asked++; asked == 1 {
			least, most = skew, skew
		}
		least, most = min(least, skew), max(most, skew)
		if skew.Abs() > limit {
			problems = append(problems, model.Problem{Code: "host-clock", Host: name, Summary: fmt.Sprintf("its clock is off by %s (allowed: %s)", skew.Abs().Round(10*time.Millisecond), limit),
				Hint: "synchronise it (timedatectl set-ntp true); certificates and etcd leases depend on it"})
		}
	}
	if asked > 1 && len(problems) == asked && most-least <= limit {
		return []model.Problem{{Code: "workstation-clock", Host: model.Operator, Summary: fmt.Sprintf("the clock of this machine is off by %s: the clocks of all %d hosts agree with each other", most.Abs().Round(10*time.Millisecond), asked),
			Hint: "synchronise this machine's clock; it determines the validity period of the certificates that kinstall signs"}}
	}
	return problems
}
