package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
)

// SSHLogin describes the login to a host, and the sshd restrictions that kinstall found by testing.
type SSHLogin struct {
	Address, User string
	// Closed are the host's own addresses to which sshd refuses to forward connections.
	Closed []string
	// Sessions is the number of sessions that sshd allows per connection, and SessionsNeeded the
	// number that kinstall needs. Both are 0 if sshd allows enough.
	Sessions, SessionsNeeded int
	// Settings are the sshd settings that cause the restrictions. It is empty if they are unknown.
	Settings []SSHSetting
}

// SSHSetting is an effective sshd setting and the place where it is set.
type SSHSetting struct {
	Name, Value string
	Path        string // "" if no file sets it
	Line        int
}

// PortsForwarded returns the ports of a host that kinstall reaches through SSH forwarding.
func PortsForwarded(h inventory.Host) []int {
	var ports []int
	if h.Has(inventory.RoleEtcd) {
		ports = append(ports, EtcdClientPort)
	}
	if h.Has(inventory.RoleMaster) {
		ports = append(ports, APIServerPort)
	}
	return ports
}

// checkSSH reports sshd restrictions that would otherwise fail an apply minutes after it starts.
func checkSSH(_ *inventory.Inventory, host inventory.Host, o Observation) []Problem {
	var problems []Problem
	add := func(what string, names ...string) {
		var blamed, mends []string
		for _, s := range o.SSH.Settings {
			if !slices.Contains(names, s.Name) {
				continue
			}
			blame := s.Name + " " + s.Value
			if s.Path != "" {
				blame += fmt.Sprintf(" (%s:%d)", s.Path, s.Line)
				mends = append(mends, fmt.Sprintf("sed -i '%ds|.*|%s|' %s", s.Line, s.wanted(o.SSH.Closed), s.Path))
			}
			blamed = append(blamed, blame)
		}
		hint := "set `AllowTcpForwarding local` in its /etc/ssh/sshd_config, and look for `restrict` or `no-port-forwarding` in the authorized_keys of " + o.SSH.User
		if names[0] == "MaxSessions" {
			hint = "set `MaxSessions 10`, the default, in its /etc/ssh/sshd_config"
		}
		if len(mends) > 0 {
			hint = "on the host, as root:\n" + strings.Join(append(mends, "systemctl reload ssh"), " && ")
		}
		if len(blamed) > 0 {
			what += ": " + strings.Join(blamed, ", ")
		}
		problems = append(problems, Problem{host.Name, what, hint})
	}
	if len(o.SSH.Closed) > 0 {
		add("its sshd forwards no TCP connections, by which kinstall reaches etcd and the API", "AllowTcpForwarding", "DisableForwarding", "PermitOpen")
	}
	if o.SSH.SessionsNeeded > 0 {
		add(fmt.Sprintf("its sshd allows %d sessions on a connection, and kinstall needs %d", o.SSH.Sessions, o.SSH.SessionsNeeded), "MaxSessions")
	}
	return problems
}

// Forbids reports whether the setting blocks kinstall. needed is the required number of sessions.
func (s SSHSetting) Forbids(needed int) bool {
	value := strings.ToLower(s.Value)
	switch s.Name {
	case "AllowTcpForwarding":
		return value == "no" || value == "remote"
	case "DisableForwarding":
		return value == "yes"
	case "PermitOpen":
		return value != "any"
	case "MaxSessions":
		n, err := strconv.Atoi(value)
		return err == nil && n < needed
	}
	return false
}

// sshWanted returns the sshd_config line that should replace the setting.
func (s SSHSetting) wanted(closed []string) string {
	switch s.Name {
	case "AllowTcpForwarding":
		return s.Name + " local"
	case "DisableForwarding":
		return s.Name + " no"
	case "PermitOpen":
		if strings.EqualFold(s.Value, "none") {
			return s.Name + " " + strings.Join(closed, " ")
		}
		return s.Name + " " + s.Value + " " + strings.Join(closed, " ")
	}
	return s.Name + " 10"
}
