package inventory

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// UserStep is a `step "NAME"` block: the user's own packages, files, service or script on hosts.
type UserStep struct {
	Name   string
	Hosts  []string // host names; if Hosts, Roles and Labels are all empty, the step runs on all hosts
	Roles  []string
	Labels map[string]string
	// Count limits the step to that many of the selected hosts; 0 means all. Spread is a node
	// label, or "". If it is set, the chosen hosts are spread evenly across the label's values.
	Count  int
	Spread string
	// Before and After each name a phase of the apply (see Phases). The step runs before or after
	// that phase. At most one of the two is set.
	Before, After string
	// Packages lists Debian package names. Files maps a path on the hosts to an absolute local
	// path. Mode applies to all of these files.
	Packages []string
	Files    map[string]string
	Mode     uint32
	// Secret is the path of a file with a random value that is the same on all of the step's hosts,
	// or "".
	Secret string
	// Certificate is the path on the hosts of a server certificate, or "". The certificate is valid
	// for the host's name and address, and for the entries of CertSANs.
	Certificate string
	CertSANs    []string
	// Directory is the data directory of the step's systemd unit, or "". The field User names the
	// owner of that directory, of the secret and of the certificate's key. The copied files (the
	// field Files) always belong to root, because they may include systemd units.
	Directory, User string
	Unit            string
	Sysctls         map[string]string
	// Run is a shell script, or "". It is skipped if the script in the field Unless succeeds, or if
	// the path in the field Creates exists.
	Run, Unless, Creates string

	Place string // position of the block in the inventory, as FILE:LINE
}

// Phases returns the phases of an apply, in the order in which they run. A step block can name them
// in its attributes `before` and `after`.
func Phases() []string {
	return []string{"preparation", "etcd", "runtimes", "network", "masters", "workers", "dns", "addons"}
}

// On reports whether the host matches the step's hosts, roles and labels. If the step has a Count,
// it runs on only that many of the matching hosts.
func (s *UserStep) On(h Host) bool {
	return (len(s.Hosts) == 0 || slices.Contains(s.Hosts, h.Name)) && h.matches(s.Roles, s.Labels)
}

func stepBlock() *schema.Block {
	return &schema.Block{
		Name:   "step",
		Doc:    "Your own packages, files, service or script on hosts. See [Custom steps](../guides/steps.md).",
		Many:   true,
		Unique: true,
		Label: &schema.Label{Name: "NAME", Doc: "The step's name in plans.",
			Kind: schema.Text("name", schema.DNSLabel)},
		Field: "Steps",
		Example: `step "exporter" {
  roles    = ["worker"]
  packages = ["prometheus-node-exporter"]
  files    = { "/etc/default/prometheus-node-exporter" = "steps/exporter" }
  unit     = "prometheus-node-exporter.service"
}`,
		Attrs: []schema.Attr{
			{Name: "hosts", Kind: schema.List("host names", schema.HostName, false), Computed: "any",
				Doc:     "The step runs on these hosts.",
				Example: `["huashan"]`},
			{Name: "roles", Kind: roleList(), Computed: "any",
				Doc:     "The step runs on the hosts that have at least one of these roles.",
				Example: `["worker"]`},
			{Name: "labels", Kind: schema.TextMap("map of labels", labelKey, labelValue), Computed: "any",
				Doc:     "The step runs on the hosts that have all of these labels in the inventory. Without hosts, roles and labels, the step runs on all hosts.",
				Example: `{ zone = "north" }`},
			{Name: "count", Kind: schema.Number(1, 1000), Computed: "all",
				Doc:     "Runs the step on only this many of the selected hosts. The lock file records the choice. The step moves to another host when its host is drained or removed.",
				Example: `2`},
			{Name: "spread", Kind: schema.Text("label key", anyLabelKey),
				Doc:     "A label key. With `count`, kinstall spreads the chosen hosts as evenly as possible across the values of this label.",
				Example: `"zone"`},
			{Name: "before", Kind: schema.Choice(Phases()...),
				Doc:     "Runs the step before this phase of the apply. On the step's hosts, this phase and all later phases wait for the step.",
				Example: `"etcd"`},
			{Name: "after", Kind: schema.Choice(Phases()[1:]...),
				Doc:     "Runs the step after this phase of the apply. Without `before` and `after`, the step runs in parallel with the cluster's own changes.",
				Example: `"addons"`},
			{Name: "packages", Kind: schema.List("packages", schema.PackageName, false),
				Doc:     "Packages to install from the hosts' distribution.",
				Example: `["prometheus-node-exporter"]`},
			{Name: "files", Kind: schema.PathMap("map of files", schema.HostPath),
				Doc:     "Maps each path on the hosts to the local file that is copied there. A file can have 16 MiB.",
				Example: `{ "/etc/default/prometheus-node-exporter" = "steps/exporter" }`},
			{Name: "mode", Kind: fileMode(), Fallback: `"0644"`,
				Doc:     "Permissions of the files. Plans don't show the content of files that are not world-readable.",
				Example: `"0600"`},
			{Name: "secret", Kind: schema.Text("path on the hosts", schema.HostPath),
				Doc:     "Path on the hosts where kinstall writes a random secret. The secret is the same on all of the step's hosts, and only the file's owner can read it. The first apply generates the secret and stores it in `pki/`.",
				Example: `"/etc/docker/registry/secret"`},
			{Name: "certificate", Kind: schema.Text("path on the hosts, with .crt", certificatePath),
				Doc:     "Path on the hosts where kinstall writes a TLS certificate for your own server. The CA `kubernetes` signs it, and `apply` renews it. The key has the same path, with the extension `.key`.",
				Example: `"/etc/docker/registry/tls.crt"`},
			{Name: "cert_sans", Kind: schema.List("names and addresses", schema.CertName, false),
				Doc:     "SANs of the certificate, in addition to the host's name and address. You can't use names of the Kubernetes API.",
				Example: `["registry.example.com"]`},
			{Name: "directory", Kind: schema.Text("path on the hosts", schema.DataDirectory("NAME")),
				Doc:     "A data directory for the unit. It is kept when the step is removed.",
				Example: `"/srv/registry"`},
			{Name: "user", Kind: schema.Text("login name", login), Fallback: `"root"`,
				Doc:     "Owner of the secret, the certificate's key and the directory. The owning group has the same name as the user. If neither the host nor a package provides the user, kinstall creates a system user.",
				Example: `"docker-registry"`},
			{Name: "unit", Kind: schema.Text("unit", unitName),
				Doc:     "A systemd unit to enable and start. When one of the files changes, kinstall restarts the unit on one host at a time.",
				Example: `"prometheus-node-exporter.service"`},
			{Name: "sysctls", Kind: schema.TextMap("map of sysctls", sysctlName, sysctlValue),
				Doc:     "Kernel settings for the step's hosts. They are set before the unit starts, and at each boot.",
				Example: `{ "vm.max_map_count" = 262144 }`},
			{Name: "run", Kind: script(),
				Doc:     "A script for `sh -e`. It runs as root after the rest of the step, on one host at a time. Plans show the script. Without `unless` and `creates`, it runs once, and again whenever it changes.",
				Example: `"update-ca-certificates"`},
			{Name: "unless", Kind: script(),
				Doc:     "A script that succeeds if `run` is not needed. Every plan runs it, for at most 10 s, so it must not change anything.",
				Example: `"mountpoint -q /var/lib/etcd"`},
			{Name: "creates", Kind: schema.Text("path on the hosts", schema.HostPath),
				Doc:     "A path that `run` creates. If the path exists, `run` is skipped.",
				Example: `"/etc/ssl/dhparam.pem"`},
		},
	}
}

// steps reports empty steps, conflicting attributes and unknown hosts.
func (r *rules) steps() {
	for _, s := range r.inv.Steps {
		if r.Good(&s.Packages, &s.Files, &s.Sysctls, &s.Secret, &s.Certificate, &s.Directory, &s.Unit, &s.Run) && len(s.Packages)+len(s.Files)+len(s.Sysctls) == 0 && s.Secret+s.Certificate+s.Directory+s.Unit+s.Run == "" {
			r.Report(problem.EmptyStep.At(r.Subject(&s.Name, s), "The step %q installs and runs nothing.", s.Name))
		}
		if r.Good(&s.Certificate, &s.CertSANs) && s.Certificate == "" && len(s.CertSANs) > 0 {
			r.Report(problem.MissingAttribute.At(r.Subject(&s.CertSANs, s), "The step %q has cert_sans, but no certificate.", s.Name))
		}
		for _, condition := range []*string{&s.Unless, &s.Creates} {
			if r.Good(&s.Run) && s.Run == "" && *condition != "" {
				r.Report(problem.MissingAttribute.At(r.Subject(condition, s), "The step %q has unless or creates, but no run.", s.Name).Advise("Add run = \"…\"."))
			}
		}
		if r.Good(&s.Count) && s.Count == 0 && s.Spread != "" {
			r.Report(problem.MissingAttribute.At(r.Subject(&s.Spread, s), "The step %q has spread, but no count.", s.Name).Advise("Set the number of hosts, like count = 2."))
		}
		if s.Unless != "" && s.Creates != "" {
			r.Report(problem.ConflictingAttributes.At(r.Subject(&s.Creates, s), "The step %q has both unless and creates.", s.Name).Advise("Remove one of them."))
		}
		if s.Before != "" && s.After != "" {
			r.Report(problem.ConflictingAttributes.At(r.Subject(&s.After, s), "The step %q has both before and after.", s.Name).Advise("Remove one of them."))
		}
		if r.Good(&s.Hosts) {
			for i, name := range s.Hosts {
				r.lookUp(name, &s.Hosts, s, i)
			}
		}
	}
}

// maxScript is the maximum size of a script, in bytes. The script is passed to sh as a single
// argument, so it must stay below Linux's limit of 128 KiB for an argument.
const maxScript = 16 << 10

// script returns the attribute type for a shell script. Windows line endings (CRLF) are converted
// to LF.
func script() schema.Kind {
	return schema.Parsed("shell script", func(_ schema.Env, s string) (string, *problem.Problem) {
		switch s = strings.TrimSpace(strings.ReplaceAll(s, "\r\n", "\n")); {
		case s == "" || strings.ContainsRune(s, 0):
			return "", problem.InvalidText.New("The script is empty, or has a NUL byte in it.").Advise("Write it like \"update-ca-certificates\".")
		case len(s) > maxScript:
			return "", problem.InvalidText.New("The script has %d bytes; at most %d are allowed.", len(s), maxScript).Advise("Add the script to the step's files, and run that file: \"sh /usr/local/lib/setup.sh\".")
		}
		return s, nil
	})
}

// fileMode returns the attribute type for an octal file mode, such as "0644". The mode must allow
// the owner to read the file.
func fileMode() schema.Kind {
	return schema.Parsed("permissions", func(_ schema.Env, s string) (uint32, *problem.Problem) {
		mode, err := strconv.ParseUint(s, 8, 32)
		if err != nil || mode > 0o777 || mode&0o400 == 0 || len(s) < 3 {
			return 0, problem.InvalidText.New("%s is not a valid file mode.", problem.Quote(s)).Advise("Write it like \"0644\", or \"0600\" for a secret.")
		}
		return uint32(mode), nil
	})
}

func certificatePath(s string) *problem.Problem {
	if problem := schema.HostPath(s); problem != nil || strings.HasSuffix(s, ".crt") {
		return problem
	}
	return problem.InvalidPath.New("%s does not end with .crt.", problem.Quote(s)).Advise("Write it like \"/etc/nginx/tls.crt\". kinstall stores the key in tls.key in the same directory.")
}

var unitForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9:_.@-]*\.(service|socket|timer|path|mount)$`)

func unitName(s string) *problem.Problem {
	if len(s) <= 255 && unitForm.MatchString(s) {
		return nil
	}
	return problem.InvalidName.New("%s is not the name of a systemd unit.", problem.Quote(s)).Advise("Include the suffix, like \"dnsmasq.service\".")
}
