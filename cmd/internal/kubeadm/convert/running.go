package convert

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// runningConfig is the effective configuration of a service, as the service itself reports it.
type runningConfig struct {
	host, path, service string
	values              leaves
	// after returns the settings that are known to be effective with kinstall's file at path.
	after func(content []byte) leaves
}

// noteChanges notes each effective setting that has another value after the takeover.
func (r *Result) noteChanges(p *plan.Plan) {
	running := map[[2]string]runningConfig{}
	for _, c := range r.running {
		running[[2]string{c.host, c.path}] = c
	}
	for _, step := range p.Steps {
		file, _ := step.Resource.(resource.File)
		c, found := running[[2]string{step.Host, file.Path}]
		if !found {
			continue
		}
		after := c.after([]byte(file.Content))
		for _, key := range sortedKeys(after) {
			before, known := c.values[key]
			switch path := strings.Split(key, separator); {
			case !known || sameSetting(before, after[key]):
			case redact.IsSecret(c.values.text(key), path...) || redact.IsSecret(after.text(key), path...):
				r.note("The takeover changes %s's %s.", c.service, dotted(key))
			default:
				r.note("The takeover changes %s's %s from %q to %q.", c.service, dotted(key), c.values.text(key), after.text(key))
			}
		}
	}
}

// sameSetting compares two values as a program reads them.
func sameSetting(a, b any) bool {
	first, second := fmt.Sprint(a), fmt.Sprint(b)
	one, notFirst := time.ParseDuration(first)
	other, notSecond := time.ParseDuration(second)
	return first == second || isEmpty(a) && isEmpty(b) || notFirst == nil && notSecond == nil && one == other
}

func isEmpty(value any) bool {
	return value == nil || slices.Contains([]string{"", "0", "false", "[]", "map[]"}, fmt.Sprint(value))
}

// merged returns the values of all documents. Later ones take precedence.
func merged(documents ...leaves) leaves {
	all := leaves{}
	for _, document := range documents {
		maps.Copy(all, document)
	}
	return all
}
