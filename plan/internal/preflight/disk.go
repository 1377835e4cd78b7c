package preflight

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
)

// kubeletData is where the kubelet keeps pods' volumes and logs.
const kubeletData = "/var/lib/kubelet"

// diskConditions returns the checks of the file systems that will hold the cluster's data and binaries.
func diskConditions() []HostCondition {
	return []HostCondition{
		{
			Name:   "pressure",
			State:  "free disk space or free inodes are below the kubelet's eviction thresholds (by default 10 % for pod data, 15 % for images, 5 % of inodes), so the node would evict its pods immediately",
			Remedy: "free up disk space or inodes, or set `evictionHard` in the kubelet's settings",
			on: func(_ *inventory.Inventory, h inventory.Host) bool {
				return h.IsNode() && h.Kubelet.Settings["evictionHard"] == nil
			},
			Script: beforeInstall + nearest + `df -P -k "$@" | tail -n +2; df -P -i "$@" | tail -n +2`,
			args: func(p *model.Index, _ inventory.Host) []string {
				return []string{kubeletData, component.RuntimeOf(p.Inventory).Data}
			},
			evaluate: judgePressure,
		},
		{
			Name:   "mounts",
			State:  "a file system for binaries or data is read-only. Or binaries or containers would run from a `noexec` mount, which hardening guides recommend for /var",
			Remedy: "remount it without that option, and update /etc/fstab",
			Script: beforeInstall + `has findmnt || { echo "` + unknown + `the mount options (findmnt is missing)"; exit; }
for p; do
	q=$p
	while [ ! -d "$q" ]; do q=${q%/*}; q=${q:-/}; done
	echo "$p $(findmnt -n -r -o OPTIONS,TARGET -T "$q" | tail -n 1)"
done`,
			args: func(p *model.Index, host inventory.Host) []string {
				var places []string
				for _, place := range dataPlaces(p.Inventory, host) {
					places = append(places, place.path)
				}
				return places
			},
			evaluate: judgeMounts,
		},
		{
			Name:   "immutable",
			State:  "a file that the installation changes is immutable (`chattr +i`), as hardening guides advise for the user and group files",
			Remedy: "remove the attribute until the installation is complete",
			Script: beforeInstall + `has lsattr || echo "` + unknown + `for immutable files (lsattr is missing)"
lsattr -d /etc /etc/hosts /etc/fstab /etc/passwd /etc/shadow /etc/group /etc/gshadow /usr/local/bin | sed -n 's/^[^ ]*[ia][^ ]* //p'`,
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				return []model.Problem{{
					Code: "immutable-file", Host: host.Name, Summary: fmt.Sprintf("chattr protects %s from changes, even by root", model.Enumerate(lines)),
					Hint: "remove the protection, at least until the installation is complete:\nchattr -i -a " + strings.Join(lines, " "),
				}}
			},
		},
	}
}

// The constant nearest is a script fragment that replaces each path argument with its nearest
// existing directory.
const nearest = `for p; do
	while [ ! -d "$p" ]; do p=${p%/*}; p=${p:-/}; done
	set -- "$@" "$p"
	shift
done
`

// dataPlace is a directory that kinstall or a cluster component writes to.
type dataPlace struct {
	path string
	runs bool // binaries or containers are executed from it
}

func dataPlaces(inv *inventory.Inventory, host inventory.Host) []dataPlace {
	places := []dataPlace{{path: "/usr/local/bin", runs: true}}
	if component.OnCNI(inv, host) {
		places = append(places, dataPlace{path: "/opt/cni/bin", runs: true})
	}
	if host.RunsContainers() {
		places = append(places, dataPlace{path: component.RuntimeOf(inv).Data, runs: true})
	}
	if host.IsNode() {
		places = append(places, dataPlace{path: kubeletData})
	}
	if host.Has(inventory.RoleEtcd) {
		places = append(places, dataPlace{path: inv.Etcd.DataDir})
	}
	return places
}

// tableLine matches a line of `df -P`: total, used, available, percentage used and mount point. The
// device name before them may contain spaces.
var tableLine = regexp.MustCompile(`\s([0-9]+)\s+[0-9]+\s+([0-9]+)\s+[0-9]+%\s+(/.*)$`)

// judgePressure reports file systems whose free space or free inodes are below the kubelet's
// eviction thresholds. It expects four lines of df output: the space of the kubelet's and the
// runtime's directory, and then their inodes.
func judgePressure(p *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
	if len(lines) != 4 {
		return nil
	}
	images := component.RuntimeOf(p.Inventory).Data
	var found []model.Problem
	said := map[string]bool{} // mount points already reported
	for i, check := range []struct {
		what, of string
		least    int
	}{
		{"space", kubeletData, 10}, {"space", images, 15}, {"inodes", kubeletData, 5}, {"inodes", images, 5},
	} {
		match := tableLine.FindStringSubmatch(lines[i])
		if match == nil {
			continue // the file system does not report this number
		}
		all, err := strconv.ParseFloat(match[1], 64)
		free, freeErr := strconv.ParseFloat(match[2], 64)
		if err != nil || freeErr != nil || all == 0 || free/all*100 >= float64(check.least) {
			continue
		}
		if said[match[3]] {
			continue
		}
		said[match[3]] = true
		found = append(found, model.Problem{
			Code: "disk-eviction", Host: host.Name, Summary: fmt.Sprintf("the file system %s, which contains %s, has %.0f %% of its %s free; below %d %% the kubelet evicts pods", match[3], check.of, free/all*100, check.what, check.least),
			Hint: "free up disk space or inodes, or set `evictionHard` in the kubelet's settings",
		})
	}
	return found
}

// judgeMounts reports directories on a read-only file system, and directories for executables on a
// noexec file system. Each line of the script's output has the form "DIRECTORY OPTIONS MOUNTPOINT".
func judgeMounts(p *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
	var found []model.Problem
	places := dataPlaces(p.Inventory, host)
	for _, line := range lines {
		words := strings.Fields(line)
		i := slices.IndexFunc(places, func(d dataPlace) bool { return len(words) == 3 && d.path == words[0] })
		if i < 0 {
			continue
		}
		options, mount := strings.Split(words[1], ","), words[2]
		for _, option := range []struct {
			name, text, remount string
			wrong               bool
		}{
			{"ro", "is mounted read-only", "rw", true},
			{"noexec", "is mounted with noexec, so binaries and containers can't run from it", "exec", places[i].runs},
		} {
			if option.wrong && slices.Contains(options, option.name) {
				found = append(found, model.Problem{
					Code: "mount-options", Host: host.Name, Summary: fmt.Sprintf("%s, which contains %s, %s", mount, path.Clean(places[i].path), option.text),
					Hint: fmt.Sprintf("remount it and update /etc/fstab, or give %s its own file system:\nmount -o remount,%s %s", places[i].path, option.remount, mount),
				})
			}
		}
	}
	return found
}
