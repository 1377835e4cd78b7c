package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Owner identifies the source checkout that uses a lab. Only one checkout may use a lab, because
// the lab's cluster depends on the CAs in that checkout. An apply from a checkout with different
// CAs would break the cluster.
type Owner struct {
	Checkout  string    `json:"checkout"`  // absolute path
	Inventory string    `json:"inventory"` // absolute path, or a description of where the machines are defined
	Since     time.Time `json:"since"`     // time of the first Up
}

// OwnerOf returns the owner for an inventory file: the checkout that contains it, or else the
// file's directory.
func OwnerOf(inventory string) (Owner, error) {
	file, err := filepath.Abs(inventory)
	if err == nil {
		file, err = filepath.EvalSymlinks(file)
	}
	if err != nil {
		return Owner{}, err
	}
	owner := Owner{Checkout: filepath.Dir(file), Inventory: file}
	for dir := owner.Checkout; ; dir = filepath.Dir(dir) {
		for _, mark := range []string{".git", "go.mod"} {
			if _, err := os.Lstat(filepath.Join(dir, mark)); err == nil {
				owner.Checkout = dir
				return owner, nil
			}
		}
		if dir == filepath.Dir(dir) {
			return owner, nil
		}
	}
}

// TakenError reports that another checkout owns the lab.
type TakenError struct {
	Lab              string
	Owner            Owner
	Wanted           string // the checkout that requested the lab
	Running, Stopped int    // numbers of machines
	now              time.Time
}

// Error names the lab's owner and suggests what to do.
func (e *TakenError) Error() string {
	gone := ""
	if _, err := os.Stat(e.Owner.Checkout); errors.Is(err, fs.ErrNotExist) {
		gone = ", which no longer exists"
	}
	return fmt.Sprintf(`lab %s belongs to another checkout: %s%s
  up for    %s
  since     %s (%s ago)
  machines  %d running, %d stopped
This is %s. The cluster on the machines uses the other checkout's CAs, so this checkout can't use them. Either
  start a separate lab for this checkout, under another name:  KINSTALL_LAB=NAME make lab  (or lab -name NAME up INVENTORY)
  or remove the other lab, with its machines' disks:  lab -name %s down`,
		e.Lab, e.Owner.Checkout, gone, e.Owner.Inventory, e.Owner.Since.Format("2006-01-02 15:04:05"), e.now.Sub(e.Owner.Since).Round(time.Second),
		e.Running, e.Stopped, e.Wanted, e.Lab)
}

// Holder returns the lab's owner. It returns the zero Owner if the lab is not up or has no recorded
// owner.
func (l *Lab) Holder() (Owner, error) {
	var state labState
	if err := readJSON(l.statePath(), &state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Owner{}, err
	}
	return state.Owner, nil
}

// claim records the lab's owner, or returns a TakenError if another checkout owns it. The caller
// must hold the lab's lock.
func (l *Lab) claim(now time.Time) error {
	var state labState
	if err := readJSON(l.statePath(), &state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	before := state.Owner
	if l.For.Checkout != "" && before.Checkout != "" && before.Checkout != l.For.Checkout {
		taken := &TakenError{Lab: l.name, Owner: before, Wanted: l.For.Checkout, now: now}
		names, err := l.machineNames()
		if err != nil {
			return err
		}
		for _, name := range names {
			if l.running(name) {
				taken.Running++
			} else {
				taken.Stopped++
			}
		}
		return taken
	}
	if l.For.Checkout == "" {
		return nil
	}
	state.Owner = l.For
	if state.Owner.Since = before.Since; before.Checkout == "" {
		state.Owner.Since = now.UTC().Truncate(time.Second)
	}
	return writeJSON(l.statePath(), state)
}
