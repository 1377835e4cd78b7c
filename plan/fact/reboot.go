package fact

import (
	_ "embed"
	"strings"
	"time"
)

// RebootPath is the file in which a host records its progress in the latest rolling reboot.
const RebootPath = "/var/lib/kinstall/reboot"

// MaintenanceExpires is how long after its start an interrupted maintenance is resumed. It covers a
// weekend, and is shorter than the interval of a weekly job.
const MaintenanceExpires = 72 * time.Hour

// RebootStage is a host's progress in a rolling reboot.
type RebootStage string

// The stages, in order. A run records RebootPending on all of its hosts before it changes any of
// them. The run is complete when the last host records RebootDone.
const (
	RebootPending RebootStage = "pending"
	RebootBegun   RebootStage = "begun" // the node is drained, and the host is about to reboot or has rebooted
	RebootDone    RebootStage = "done"
)

// RebootRecord is the content of RebootPath. It is the zero value if the host has no valid record.
type RebootRecord struct {
	Stage  RebootStage
	Run    time.Time // when the rolling reboot started
	BootID string    // the boot ID before the reboot; set only for RebootBegun
}

// Format encodes the record as one line.
func (r RebootRecord) Format() []byte {
	return []byte(strings.TrimSpace(string(r.Stage)+" "+r.Run.UTC().Format(time.RFC3339)+" "+r.BootID) + "\n")
}

// Open reports whether the host is part of a rolling reboot that has not finished with it.
func (r RebootRecord) Open() bool { return r.Stage == RebootPending || r.Stage == RebootBegun }

// Reboot is the answer to RebootQuery.
type Reboot struct {
	Record RebootRecord
	// Required is the reason why the host needs a reboot, or "".
	Required string
	// Unknown is the reason why one of the checks failed, or "". It is set only if Required is "".
	Unknown string
}

// RebootQuery returns the query for whether a host needs a reboot, and for its RebootRecord. It can
// take seconds on a host with dnf.
func RebootQuery() Query {
	return Query{Kind: KindCondition, Name: "reboot", Script: rebootScript, Args: []string{RebootPath, "/run/reboot-required", "/boot", "/proc"}}
}

// rebootScript counts a newer kernel only if it was installed since the host booted. The boot
// loader has already passed over any other kernel, so another reboot would not start that kernel.
//
// dnf exits with 1 both for an error and if a reboot is required, so the script reads its output.
//
//go:embed reboot.sh
var rebootScript string

// Reboot returns the answer to RebootQuery.
func (s Set) Reboot() (Reboot, error) {
	lines, err := s.Condition(RebootQuery().Name)
	var found Reboot
	for _, line := range lines {
		switch kind, text, _ := strings.Cut(line, " "); kind {
		case "required":
			found.Required, found.Unknown = text, ""
		case "unknown":
			found.Unknown = text
		case "record":
			stage, rest, _ := strings.Cut(text, " ")
			started, bootID, _ := strings.Cut(rest, " ")
			if run, err := time.Parse(time.RFC3339, started); err == nil {
				found.Record = RebootRecord{Stage: RebootStage(stage), Run: run, BootID: bootID}
			}
		}
	}
	return found, err
}
