package lab

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

const defaultRelease = "bookworm"

//go:embed root-rhel.sh
var rootRHEL string

//go:embed root-ubuntu.sh
var rootUbuntu string

// release is what machines can run: a Debian release, or one that was made to look like
// another distribution.
type release struct {
	suite     string   // of Debian
	installed []string // beside the packages of all
	offline   []string // installable without a network
	setup     string   // runs last in its root file system
}

// releases are those that machines can run, by the names that users say.
var releases = map[string]release{
	"bookworm": {suite: "bookworm", offline: debianOffline},
	"trixie":   {suite: "trixie", offline: trixieOffline},
	// Debian's programs under the name of Rocky Linux 9, with dnf, rpm and firewalld in the
	// place of apt and dpkg. What it lacks at first is what RHEL's minimal installation does.
	"rhel9-like": {
		suite:     "bookworm",
		installed: []string{"createrepo-c", "dnf", "firewalld", "ipset", "libpam-systemd", "policycoreutils", "rpm", "selinux-policy-default", "selinux-utils"},
		offline:   []string{"conntrack", "haproxy", "ipvsadm", "keepalived", "libnginx-mod-stream", "nginx", "policycoreutils-python-utils", "socat"},
		setup:     rootRHEL,
	},
	// Debian 13 with what Ubuntu 26.04 has in the place of GNU's programs and of sudo, and
	// what its servers have running.
	"ubuntu-like": {
		suite:     "trixie",
		installed: []string{"needrestart", "rust-coreutils", "sudo-rs", "systemd-resolved", "ufw"},
		offline:   trixieOffline,
		setup:     rootUbuntu,
	},
}

var (
	debianOffline = []string{
		"bird2", "dnsmasq", "docker.io", "docker-registry", "golang-cfssl", "haproxy", "keepalived", "libnginx-mod-stream",
		"network-manager", "nginx", "openvswitch-switch", "prometheus-node-exporter", "rabbitmq-server",
	}
	// What docker.io brings in Debian 12: its command, and a library that Docker's own release needs.
	trixieOffline = slices.Concat(debianOffline, []string{"docker-cli", "libdevmapper1.02.1"})
)

// withReleases returns the machines with the releases that [Machine.Release] promises.
func (l *Lab) withReleases(machines []Machine) ([]Machine, error) {
	machines = slices.Clone(machines)
	for i := range machines {
		m := &machines[i]
		if state, err := l.machineState(m.Name); err == nil && m.Release == "" {
			m.Release = state.machine().Release
		}
		m.Release = cmp.Or(m.Release, os.Getenv("KINSTALL_LAB_RELEASE"), defaultRelease)
		if _, ok := releases[m.Release]; !ok {
			return nil, fmt.Errorf("machine %s: no release %q; there are %s", m.Name, m.Release, strings.Join(slices.Sorted(maps.Keys(releases)), ", "))
		}
	}
	return machines, nil
}
