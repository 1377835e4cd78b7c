package reset

import (
	"context"
	_ "embed"
	"fmt"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Originals saves the state that a reset restores.
type Originals struct {
	session *step.Session
	hosts   map[string]*unsaved
}

// unsaved lists what this apply starts to manage on a host. The list is nil once it is saved.
type unsaved struct {
	sync.Mutex
	things []fact.Original
}

// NewOriginals prepares to save the result of plan.Delta.Originals.
func NewOriginals(s *step.Session, byHost map[string][]fact.Original) Originals {
	all := Originals{s, map[string]*unsaved{}}
	for host, things := range byHost {
		all.hosts[host] = &unsaved{things: things}
	}
	return all
}

// Save must run before the first change of a host. It writes only once, and concurrent callers wait
// for that.
func (all Originals) Save(ctx context.Context, m *fleet.Machine) error {
	host := all.hosts[m.Host.Name]
	if host == nil {
		return nil
	}
	host.Lock()
	defer host.Unlock()
	if len(host.things) == 0 {
		return nil
	}
	facts := all.session.Facts(m.Host.Name)
	var list strings.Builder
	for _, o := range host.things {
		if o.Kind == fact.OriginalSysctl {
			path, err := probe.SysctlPath(o.Name)
			if err != nil {
				return fmt.Errorf("%s: %s: %w", m.Host.Name, o.Name, err)
			}
			o.Name = path
		}
		fmt.Fprintf(&list, "%s\t%s\n", o.Kind, o.Name)
	}
	_, err := m.Change(ctx, ssh.Command{Label: "save the original state", Script: fleet.ScriptHeader + packages.For(&facts.Host).List() + saveOriginalsScript, Stdin: []byte(list.String()), Root: true})
	if err == nil {
		host.things = nil
	}
	return err
}

// saveOriginalsScript saves the current state of files, units and settings on a host, so that a
// reset can restore them. Each line of its standard input names one file, unit or setting, as a
// type and a name separated by a tab. The script skips entries that an earlier run has saved.
//
// The script updates the list of saved originals last, and atomically. If the script is
// interrupted, the next run therefore saves them again.
//
//go:embed save_originals.sh
var saveOriginalsScript string
