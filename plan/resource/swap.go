package resource

import (
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// SwapDropIn is a drop-in that prevents systemd from starting any swap unit. That covers fstab
// entries, auto-discovered GPT partitions, zram and user-defined units.
const SwapDropIn = "/etc/systemd/system/swap.d/kinstall.conf"

// SwapOff turns swap off, and disables the fstab entries and services that turn it on at boot. Swap
// units are handled by SwapDropIn, which is a separate File.
type SwapOff struct{}

func (SwapOff) ID() ID { return NewID(KindSwap, "off") }

// Queries requests /etc/fstab and the drop-in file. Active swap devices and swap units need no
// query, because kinstall always collects them.
func (SwapOff) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindFile, Name: "/etc/fstab", Content: true}, {Kind: fact.KindFile, Name: SwapDropIn}}
}

// DisableSwapEntries returns an fstab with its swap entries commented out.
func DisableSwapEntries(fstab string) string {
	lines := strings.SplitAfter(fstab, "\n")
	for i, line := range lines {
		fields := strings.Fields(line)
		if len(fields) >= 3 && !strings.HasPrefix(fields[0], "#") && fields[2] == "swap" {
			lines[i] = "# disabled by kinstall: " + line
		}
	}
	return strings.Join(lines, "")
}

func (s SwapOff) Diff(facts fact.Set) (Change, error) {
	fstab, err := facts.File("/etc/fstab")
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp, Record: fact.Record{Digest: "off"}, Evidence: fstab.SHA256}
	if len(facts.Host.SwapActive) > 0 {
		change.Action = Update
		for _, device := range facts.Host.SwapActive {
			change.Fields = append(change.Fields, Field{Name: "swap", Before: device, After: "off"})
		}
		change.because(driftOrMissing(facts, s.ID()), "swap is in use")
	}
	if before := string(fstab.Content); DisableSwapEntries(before) != before {
		change.Action = Update
		change.Text = &Text{Name: "/etc/fstab", Before: before, After: DisableSwapEntries(before)}
		change.because(driftOrMissing(facts, s.ID()), "/etc/fstab turns swap on at boot")
	}
	return change, s.compareUnits(&change, facts)
}

// compareUnits adds the systemd units that turn on swap to the given Change. The apply disables the
// .service units among them. The other units are blocked by the file SwapDropIn, so they are listed
// only while that file is missing.
func (s SwapOff) compareUnits(change *Change, facts fact.Set) error {
	var units []string
	for _, unit := range facts.Host.SwapUnits {
		if strings.HasSuffix(unit, ".service") {
			change.Removes = append(change.Removes, unit)
		} else if held, err := facts.File(SwapDropIn); err != nil {
			return err
		} else if held.Exists {
			continue
		}
		units = append(units, unit)
		change.Fields = append(change.Fields, Field{Name: unit, Before: "turns swap on", After: "is not started"})
	}
	if len(units) > 0 {
		change.Action = Update
		change.because(driftOrMissing(facts, s.ID()), strings.Join(units, ", ")+": swap at boot")
	}
	return nil
}
