package fleet

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Nothing should listen on unusedPort. A forwarding test against a running service would leave an
// aborted connection in its log, so kinstall tries unusedPort first. If sshd allows that, kinstall
// assumes that it also allows the service. Otherwise, kinstall tests the service itself.
const unusedPort = 1

// limitsTimeout limits the checks of sshd's port forwarding and session limits. It can be short,
// because the host has just responded to the probe script.
const limitsTimeout = 10 * time.Second

// sshLogin checks that a host's sshd allows the port forwarding and the number of sessions that an
// apply needs. It uses the existing connection. If sshd refuses something, sshLogin runs a script
// to find the sshd setting that is responsible. A check without a clear result counts as passed.
func (m *Machine) sshLogin(ctx context.Context, facts fact.Set) plan.SSHLogin {
	client := m.SSH()
	found := plan.SSHLogin{Address: client.Address(), User: client.User()}
	try, cancel := context.WithTimeout(ctx, limitsTimeout)
	defer cancel()
	for _, port := range plan.PortsForwarded(m.Host) {
		at := func(port int) string { return net.JoinHostPort(m.Host.Address.String(), strconv.Itoa(port)) }
		if _, taken := facts.Host.Listening[port]; taken && client.Forwards(try, at(unusedPort)) {
			continue
		}
		if !client.Forwards(try, at(port)) {
			found.Closed = append(found.Closed, at(port))
		}
	}
	needed := ssh.SessionsNeeded
	if m.fleet.locks.Load() != nil {
		needed-- // the lock already uses a session
	}
	if spare := client.SpareSessions(try, needed); spare < needed {
		found.Sessions, found.SessionsNeeded = ssh.SessionsNeeded-needed+spare, ssh.SessionsNeeded
	}
	if len(found.Closed) > 0 || found.SessionsNeeded > 0 {
		result, err := m.read(ctx, ssh.Command{Label: "read sshd's settings", Script: fmt.Sprintf(sshdSettings, shell.Quote(found.User)), Root: true})
		// Ignore an error, because the settings only make the advice for the user more specific.
		if err == nil {
			found.Settings = parseSettings(string(result.Stdout))
		}
	}
	return found
}

// sshdSettings prints sshd's effective settings for a user, followed by the lines of its
// configuration files.
const sshdSettings = `user=%s client=${SSH_CLIENT:-127.0.0.1}
PATH=$PATH:/usr/sbin:/sbin
sshd -T -C "user=$user,host=localhost,addr=${client%%%% *}" 2>/dev/null || sshd -T
grep -n '^[[:space:]]*[A-Za-z]' /etc/ssh/sshd_config.d/*.conf /etc/ssh/sshd_config /dev/null 2>/dev/null
exit 0
`

var settingLine = regexp.MustCompile(`(?im)^(?:(/[^:\n]+):([0-9]+):)?[ \t]*(AllowTcpForwarding|DisableForwarding|PermitOpen|MaxSessions)(?:[ \t]*=[ \t]*|[ \t]+)"?([^"#\n]*)`)

// parseSettings parses the output of sshdSettings and returns the settings that block kinstall.
func parseSettings(text string) []plan.SSHSetting {
	names := map[string]string{}
	for _, name := range []string{"AllowTcpForwarding", "DisableForwarding", "PermitOpen", "MaxSessions"} {
		names[strings.ToLower(name)] = name
	}
	var settings []plan.SSHSetting
	for _, found := range settingLine.FindAllStringSubmatch(text, -1) {
		s := plan.SSHSetting{Name: names[strings.ToLower(found[3])], Value: strings.TrimSpace(found[4]), Path: found[1]}
		if s.Path == "" {
			if s.Forbids(ssh.SessionsNeeded) {
				settings = append(settings, s)
			}
			continue
		}
		s.Line, _ = strconv.Atoi(found[2])
		i := slices.IndexFunc(settings, func(inForce plan.SSHSetting) bool {
			return inForce.Name == s.Name && inForce.Path == "" && strings.EqualFold(strings.Join(strings.Fields(inForce.Value), " "), strings.Join(strings.Fields(s.Value), " "))
		})
		if i >= 0 {
			settings[i] = s
		}
	}
	return settings
}

// Prohibited returns an error if the sshd of any connected host has refused port forwarding.
// Callers should then stop retrying, because sshd keeps refusing for as long as the connection
// lasts.
func (f *Fleet) Prohibited() error {
	for _, host := range f.Inventory.Hosts {
		if client := f.Machines[host.Name].SSH(); client != nil && client.Err() == nil && client.Prohibited() != nil {
			return client.Prohibited()
		}
	}
	return nil
}
