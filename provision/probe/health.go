package probe

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/kinstall/kinstall/plan/fact"
)

// The method units parses the output of systemctl show and stores each unit's state in set. The
// output has one block of properties per unit, in the order of the queries. For an unhealthy unit,
// the stored state includes the end of its log.
func (p *parser) units(set fact.Set, queries []fact.Query) {
	const about = "units"
	for i := range queries {
		p.used[logLabel(i)] = true
	}
	text, ok := p.take(about, "units")
	if !ok {
		return
	}
	if string(text) == "absent" { // a host without systemd
		for _, q := range queries {
			set.Put(q.Key(), fact.Unit{LoadState: "not-found", ActiveState: "inactive", SubState: "dead"})
		}
		return
	}
	blocks := strings.Split(string(text), "\n\n")
	if len(blocks) != len(queries) {
		p.fail(about, fmt.Sprintf("systemctl described %d of %d units", len(blocks), len(queries)))
		return
	}
	for i, q := range queries {
		unit, err := parseUnit(blocks[i], set.Host)
		if err != nil {
			p.fail("unit "+q.Name, err.Error())
			continue
		}
		var lines []string
		if log := p.answers[logLabel(i)]; !log.failed {
			lines = withoutSystemd(q.Name, string(log.text))
			if strings.HasPrefix(unit.SubState, "start") && unit.NRestarts > 0 {
				lines = untilLastComplaint(lines)
			}
			unit.Log = logTail(fact.CrashLast(lines))
		}
		unit.Denial = p.unitDenial(q.Name, unit, blocks[i], strings.Join(lines, "\n"), set.Host)
		set.Put(q.Key(), unit)
	}
}

// untilLastComplaint drops the lines that a restarted process has logged before it fails again, so
// that the log ends with the previous failure.
func untilLastComplaint(lines []string) []string {
	complaints := fact.Complaints(slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return line == "" }))
	for len(complaints) > 0 && lines[len(lines)-1] != complaints[len(complaints)-1] {
		lines = lines[:len(lines)-1]
	}
	return lines
}

func logLabel(unit int) string { return "log." + strconv.Itoa(unit) }

// parseUnit parses the properties of one unit. Properties that exist only for services, or only in
// newer versions of systemd, may be missing.
func parseUnit(block string, host fact.Host) (fact.Unit, error) {
	properties := map[string]string{}
	for _, line := range strings.Split(block, "\n") {
		if name, value, ok := strings.Cut(line, "="); ok {
			properties[name] = value
		}
	}
	unit := fact.Unit{
		LoadState:        properties["LoadState"],
		ActiveState:      properties["ActiveState"],
		SubState:         properties["SubState"],
		UnitFileState:    properties["UnitFileState"],
		NeedDaemonReload: properties["NeedDaemonReload"] == "yes",
		Result:           properties["Result"],
	}
	if unit.LoadState == "" || unit.ActiveState == "" {
		return fact.Unit{}, fmt.Errorf("unexpected answer %s", excerpt([]byte(block)))
	}
	var began int
	for _, number := range []struct {
		name string
		into *int
	}{
		{"MainPID", &unit.MainPID}, {"NRestarts", &unit.NRestarts}, {"ExecMainCode", &unit.ExecMainCode},
		{"ExecMainStatus", &unit.ExecMainStatus}, {"ExecMainStartTimestampMonotonic", &began},
	} {
		text := properties[number.name]
		if text == "" || text == "[not set]" {
			continue
		}
		n, err := strconv.Atoi(text)
		if err != nil {
			return fact.Unit{}, fmt.Errorf("unreadable %s %q", number.name, text)
		}
		*number.into = n
	}
	if began > 0 { // in microseconds since boot
		unit.Started, unit.StartedTime, unit.Age = started(host, time.Duration(began)*time.Microsecond, strconv.Itoa(began))
	}
	return unit, nil
}

// The function started returns an ID, the start time and the age of a process. The argument "began"
// is the time from boot to the start of the process. The ID includes the boot ID, so it is unique
// across reboots. The start time is the host's current time minus the age, so an earlier change of
// the host's clock does not distort it.
func started(host fact.Host, began time.Duration, word string) (id string, at time.Time, age time.Duration) {
	age = max(host.Uptime-began, 0)
	return host.BootID + "/" + word, host.Time.Add(-age), age
}

// staticPod parses the state of a static pod, and adds the denial that made it fail.
func (p *parser) staticPod(name string, text []byte, host fact.Host) (fact.Pod, error) {
	pod, err := parsePod(text, host)
	if err == nil {
		pod.Denial = p.podDenial(name, pod, host)
	}
	return pod, err
}

// parsePod parses the state of a static pod. Line 1 is "pod UID RESTARTS PID TICKS", with "-" for
// missing values. Line 2 is the first line of the previous container's log, whose timestamp shows
// when that container started. The remaining lines are the end of a log.
func parsePod(text []byte, host fact.Host) (fact.Pod, error) {
	head, log, _ := strings.Cut(string(text), "\n")
	first, log, _ := strings.Cut(log, "\n")
	words := strings.Split(head, " ")
	if len(words) != 5 || words[0] != "pod" {
		return fact.Pod{}, fmt.Errorf("unexpected answer %s", excerpt(text))
	}
	var pod fact.Pod
	if words[1] != "-" {
		pod.UID = words[1]
	}
	var ticks int
	for i, into := range []*int{&pod.Attempt, &pod.PID, &ticks} {
		word := words[2+i]
		if word == "-" {
			continue
		}
		n, err := strconv.Atoi(word)
		if err != nil {
			return fact.Pod{}, fmt.Errorf("unreadable number %q", word)
		}
		*into = n
	}
	if pod.PID != 0 {
		pod.Running = true
		pod.Started, pod.StartedTime, pod.Age = started(host, time.Duration(ticks)*tick, words[3]+"/"+words[4])
	}
	var lines []string
	var last time.Time
	for _, line := range strings.Split(log, "\n") {
		if at, ok := loggedAt(line); ok {
			last = at
		}
		lines = append(lines, withoutRuntime(line))
	}
	if begin, ok := loggedAt(first); ok && !last.IsZero() {
		pod.Before = max(last.Sub(begin), time.Millisecond)
	}
	pod.Log = logTail(lines)
	return pod, nil
}

// criPrefix matches the prefix that a CRI runtime adds to each log line
// (https://github.com/kubernetes/design-proposals-archive/blob/main/node/kubelet-cri-logging.md).
var criPrefix = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\S+ (?:stdout|stderr) [FP](?::\S*)? `)

// dockerLine matches the message in a possibly truncated line of Docker's json-file log.
var dockerLine = regexp.MustCompile(`^\{"log":"((?:[^"\\]|\\.)*)"`)

// dockerTime matches the timestamp in a line of Docker's log.
var dockerTime = regexp.MustCompile(`"time":"([^"]+)"\}$`)

// loggedAt returns the timestamp that the container runtime added to a log line.
func loggedAt(line string) (time.Time, bool) {
	word, _, _ := strings.Cut(line, " ")
	if match := dockerTime.FindStringSubmatch(line); match != nil {
		word = match[1]
	}
	at, err := time.Parse(time.RFC3339Nano, word)
	return at, err == nil
}

// withoutRuntime returns a log line without the metadata that the container runtime added.
func withoutRuntime(line string) string {
	if prefix := criPrefix.FindString(line); prefix != "" {
		return line[len(prefix):]
	}
	if match := dockerLine.FindStringSubmatch(line); match != nil {
		if text, err := strconv.Unquote(`"` + match[1] + `"`); err == nil {
			return strings.TrimRight(text, "\n")
		}
	}
	return line
}

// withoutSystemd returns the lines of a unit's log without systemd's own messages about starts and
// exits, because the unit's properties give the same information. If no other lines remain, it
// returns all lines.
func withoutSystemd(unit, log string) []string {
	var own, all []string
	for _, line := range strings.Split(log, "\n") {
		all = append(all, line)
		says, bySystemd := strings.CutPrefix(line, unit+": ")
		job, _, _ := strings.Cut(line, " "+unit+" - ")
		switch {
		case bySystemd && systemdMessage.MatchString(says):
		case job != line && slices.Contains(systemdJobs, job):
		default:
			own = append(own, line)
		}
	}
	if strings.TrimSpace(strings.Join(own, "")) == "" {
		return all
	}
	return own
}

// systemdJobs are the prefixes of systemd's job messages. The unit's name and description follow.
var systemdJobs = []string{"Starting", "Started", "Failed to start", "Stopping", "Stopped"}

var systemdMessage = regexp.MustCompile(`^(Main process exited|Failed with result|Scheduled restart job|Consumed |Deactivated|Start request repeated too quickly|Control process exited|Service RestartSec)`)

// Limits for a log excerpt: the number of lines and the length of each.
const (
	logLines = 15
	logWidth = 500
)

// The variable escapes matches terminal escape sequences (ECMA-48).
var escapes = regexp.MustCompile("\x1b\\[[0-9;?]*[ -/]*[@-~]")

// logTail returns the last lines of a log, without unprintable characters.
func logTail(lines []string) string {
	var kept []string
	for _, line := range lines {
		line = escapes.ReplaceAllString(line, "")
		line = strings.Map(func(r rune) rune {
			switch {
			case r == '\t':
				return ' '
			case r == unicode.ReplacementChar || !unicode.IsPrint(r):
				return -1
			}
			return r
		}, strings.ToValidUTF8(line, ""))
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if runes := []rune(line); len(runes) > logWidth {
			line = string(runes[:logWidth]) + "…"
		}
		kept = append(kept, line)
	}
	return strings.Join(kept[max(len(kept)-logLines, 0):], "\n")
}
