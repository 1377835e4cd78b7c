package component

import (
	"cmp"
	"slices"

	"github.com/kinstall/kinstall/plan/inventory"
)

// PlaceSteps chooses the hosts for each `step` block that sets a count, and returns their sorted
// names. A step stays on the hosts that the lock file lists. It moves only if a host is drained or
// removed, or if other hosts would spread it more evenly. If too few hosts match, the step runs on
// all matching hosts.
func PlaceSteps(inv *inventory.Inventory, lock inventory.Lock) map[string][]string {
	var placed map[string][]string
	load := map[string]int{} // number of steps placed on each host
	for _, s := range inv.Steps {
		if s.Count == 0 {
			continue
		}
		moves := func(h inventory.Host) int {
			if slices.Contains(lock.Steps[s.Name], h.Name) {
				return 0
			}
			return 1
		}
		free := slices.DeleteFunc(slices.Clone(inv.Hosts), func(h inventory.Host) bool {
			return !s.On(h) || h.State == inventory.StateDrained || h.State == inventory.StateCordoned && moves(h) > 0
		})
		var chosen []string
		zones := map[string]int{} // number of chosen hosts for each value of the spread label
		for len(chosen) < s.Count && len(free) > 0 {
			best := slices.MinFunc(free, func(a, b inventory.Host) int {
				return cmp.Or(zones[a.Labels[s.Spread]]-zones[b.Labels[s.Spread]], moves(a)-moves(b), load[a.Name]-load[b.Name], cmp.Compare(a.Name, b.Name))
			})
			free = slices.DeleteFunc(free, func(h inventory.Host) bool { return h.Name == best.Name })
			chosen = append(chosen, best.Name)
			zones[best.Labels[s.Spread]]++
			load[best.Name]++
		}
		if placed == nil {
			placed = map[string][]string{}
		}
		placed[s.Name] = slices.Sorted(slices.Values(chosen))
	}
	return placed
}

// hasStep reports whether a user step runs on a host.
func (c *Compiler) hasStep(h inventory.Host, s *inventory.UserStep) bool {
	return s.On(h) && (s.Count == 0 || slices.Contains(c.lock.Steps[s.Name], h.Name))
}

// checkPlacement reports an error if no host has the label that a `step` block's spread attribute
// names. If too few hosts match the block, it only warns, because an error would prevent the user
// from draining a host.
func (c *Compiler) checkPlacement(s *inventory.UserStep) {
	if s.Spread != "" && !slices.ContainsFunc(c.Inventory.Hosts, func(h inventory.Host) bool { return h.Labels[s.Spread] != "" }) {
		c.fail("Nothing to spread over", "The step %q at %s is spread over the label %q, which no host has. Give its hosts that label, or remove spread.", s.Name, s.Place, s.Spread)
	}
	if has := len(c.lock.Steps[s.Name]); has < s.Count {
		c.warn("Too few hosts for a step", "The step %q at %s gets only %d of its %d hosts: no other active host matches.", s.Name, s.Place, has, s.Count)
	}
}
