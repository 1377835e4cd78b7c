package fleet

import (
	"errors"

	"golang.org/x/sync/semaphore"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/ssh"
)

// ErrAnswer ends a rehearsal when the next command depends on a real response.
var ErrAnswer = errors.New("what else is run depends on what the host and the cluster answer then")

// Transcript records the commands sent to a machine, up to its first read.
type Transcript struct {
	Commands []ssh.Command
	ended    bool
}

func (t *Transcript) change(command ssh.Command) (ssh.Result, error) {
	if t.ended {
		return ssh.Result{}, ErrAnswer
	}
	t.Commands = append(t.Commands, command)
	return ssh.Result{}, nil
}

func (t *Transcript) read() (ssh.Result, error) {
	t.ended = true
	return ssh.Result{}, ErrAnswer
}

// NewRehearsed returns a fleet of one host that records its scripts and is never dialed.
func NewRehearsed(inv *inventory.Inventory, authorities Authorities, host inventory.Host) (*Fleet, *Transcript) {
	f, seen := &Fleet{Inventory: inv, Authorities: authorities, Options: Options{Deadlines: Deadlines{}.withDefaults()}}, &Transcript{}
	f.Machines = map[string]*Machine{host.Name: {fleet: f, Host: host, transcript: seen, dialling: semaphore.NewWeighted(1)}}
	return f, seen
}
