package discover

import (
	"context"
	_ "embed"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

const (
	timeout   = 2 * time.Minute
	maxOutput = 64 << 20
)

// The scripts print records of the form "KIND NAME BASE64". KINSTALL_IMPORT_ROOT is set only in tests.
//
//go:embed functions.sh
var functions string

var inspection = shell.Set("addresses", convert.Addresses, "endpoint_addresses", convert.EndpointAddresses, "containerd_defaults", convert.ContainerdDefaults,
	"containerd_dump", convert.ContainerdDump, "containerd_limit", convert.ContainerdLimit, "runc_version", convert.RuncVersion, "cni_version", convert.CNIVersion,
	"etcd_version", convert.EtcdVersion, "machine", convert.Machine) + inspectScript

//go:embed inspect.sh
var inspectScript string

type machine struct {
	name       string
	address    netip.Addr
	connection Connection
	host       *convert.Host
}

type record struct {
	kind, name string
	content    []byte
}

func (r record) list() []string {
	if len(r.content) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(r.content), "\x00"), "\x00")
}

// errOutput does not quote the output, because the output contains private keys.
var errOutput = errors.New("the host's answer has an unexpected format")

func (m *machine) run(ctx context.Context, label, script string) ([]record, error) {
	result, err := m.connection.Run(ctx, ssh.Command{Label: label, Functions: functions, Script: script, Root: true, Timeout: timeout, MaxOutput: maxOutput})
	if err != nil {
		return nil, err
	}
	var records []record
	for line := range strings.Lines(string(result.Stdout)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), " ")
		if len(fields) != 3 {
			return nil, fmt.Errorf("%s: %w", label, errOutput)
		}
		content, err := base64.StdEncoding.DecodeString(fields[2])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", label, errOutput)
		}
		records = append(records, record{fields[0], fields[1], content})
	}
	return records, nil
}

// inspect reads the host's name and its running processes.
func (m *machine) inspect(ctx context.Context) error {
	records, err := m.run(ctx, "read the running services", inspection)
	h := &convert.Host{Services: map[string]convert.Process{}, Output: map[string]string{}, Paths: map[string]convert.Entry{}}
	for _, r := range records {
		switch r.kind {
		case "hostname":
			h.Hostname = strings.TrimSpace(string(r.content))
		case "args":
			h.Services[r.name] = convert.Process{Args: r.list()}
		case "env":
			h.Services[r.name] = convert.Process{Args: h.Services[r.name].Args, Env: r.list()}
		case "output":
			h.Output[r.name] = string(r.content)
		case "command":
			h.Commands = append(h.Commands, r.list())
		}
	}
	m.host = h
	return err
}

func (m *machine) readPaths(ctx context.Context, paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	const label = "read the configuration"
	var script strings.Builder
	for i, path := range paths {
		fmt.Fprintf(&script, "entry %d %s\n", i, shell.Quote(path))
	}
	records, err := m.run(ctx, label, script.String())
	if err != nil {
		return err
	}
	for i, path := range paths {
		if i >= len(records) || records[i].name != strconv.Itoa(i) {
			return fmt.Errorf("%s: %s: %w", m.host.Hostname, label, errOutput)
		}
		entry := convert.Entry{Kind: records[i].kind, Content: records[i].content}
		if entry.Kind == convert.KindDirectory {
			entry.Content, entry.Names = nil, slices.Sorted(slices.Values(records[i].list()))
		}
		m.host.Paths[path] = entry
	}
	return nil
}
