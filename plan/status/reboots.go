package status

import (
	"fmt"
	"strings"
)

// The method reboots adds notes about the hosts that need a reboot, and about an unfinished rolling
// reboot. Neither makes the cluster unhealthy.
func (j *judge) reboots() {
	var required, open []string
	for i := range j.doc.Hosts {
		host := &j.doc.Hosts[i]
		found, err := j.Observed.Facts(host.Name).Reboot()
		if err != nil || !j.installed(host.Name) {
			continue
		}
		if host.RebootRequired = found.Required; found.Required != "" {
			required = append(required, host.Name)
		}
		if found.Unknown != "" {
			j.doc.Notes = append(j.doc.Notes, fmt.Sprintf("could not check whether %s needs a reboot: %s", host.Name, found.Unknown))
		}
		if found.Record.Open() {
			open = append(open, host.Name)
		}
	}
	if len(required) > 0 {
		j.doc.Notes = append(j.doc.Notes, fmt.Sprintf("a reboot is required on %s: run `kinstall reboot %s -if-required`", someHosts(required), j.file))
	}
	if len(open) > 0 {
		j.doc.Notes = append(j.doc.Notes, fmt.Sprintf("a rolling reboot has not finished on %s: if it was interrupted, run it again with the same flags", someHosts(open)))
	}
}

// someHosts joins the first few names, and counts the rest.
func someHosts(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
