package inventory

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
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

func stepBlock() *block {
	return &block{
		name:   "step",
		doc:    "Your own packages, files, service or script on hosts. See [Custom steps](../guides/steps.md).",
		many:   true,
		unique: true,
		label: &label{name: "NAME", doc: "The step's name in plans.",
			kind: text("name", dnsLabel)},
		field: "Steps",
		example: `step "exporter" {
  roles    = ["worker"]
  packages = ["prometheus-node-exporter"]
  files    = { "/etc/default/prometheus-node-exporter" = "steps/exporter" }
  unit     = "prometheus-node-exporter.service"
}`,
		attrs: []attr{
			{name: "hosts", kind: list("host names", hostName, false), computed: "any",
				doc:     "The step runs on these hosts.",
				example: `["huashan"]`},
			{name: "roles", kind: roleList(), computed: "any",
				doc:     "The step runs on the hosts that have at least one of these roles.",
				example: `["worker"]`},
			{name: "labels", kind: textMap("map of labels", labelKey, labelValue), computed: "any",
				doc:     "The step runs on the hosts that have all of these labels in the inventory. Without hosts, roles and labels, the step runs on all hosts.",
				example: `{ zone = "north" }`},
			{name: "count", kind: number(1, 1000), computed: "all",
				doc:     "Runs the step on only this many of the selected hosts. The lock file records the choice. The step moves to another host when its host is drained or removed.",
				example: `2`},
			{name: "spread", kind: text("label key", anyLabelKey),
				doc:     "A label key. With `count`, kinstall spreads the chosen hosts as evenly as possible across the values of this label.",
				example: `"zone"`},
			{name: "before", kind: choice(Phases()...),
				doc:     "Runs the step before this phase of the apply. On the step's hosts, this phase and all later phases wait for the step.",
				example: `"etcd"`},
			{name: "after", kind: choice(Phases()[1:]...),
				doc:     "Runs the step after this phase of the apply. Without `before` and `after`, the step runs in parallel with the cluster's own changes.",
				example: `"addons"`},
			{name: "packages", kind: list("packages", packageName, false),
				doc:     "Packages to install from the hosts' distribution.",
				example: `["prometheus-node-exporter"]`},
			{name: "files", kind: pathMap("map of files", hostPath),
				doc:     "Maps each path on the hosts to the local file that is copied there.",
				example: `{ "/etc/default/prometheus-node-exporter" = "steps/exporter" }`},
			{name: "mode", kind: fileMode(), fallback: `"0644"`,
				doc:     "Permissions of the files. Plans don't show the content of files that are not world-readable.",
				example: `"0600"`},
			{name: "secret", kind: text("path on the hosts", hostPath),
				doc:     "Path on the hosts where kinstall writes a random secret. The secret is the same on all of the step's hosts, and only the file's owner can read it. The first apply generates the secret and stores it in `pki/`.",
				example: `"/etc/docker/registry/secret"`},
			{name: "certificate", kind: text("path on the hosts, with .crt", certificatePath),
				doc:     "Path on the hosts where kinstall writes a TLS certificate for your own server. The CA `kubernetes` signs it, and `apply` renews it. The key has the same path, with the extension `.key`.",
				example: `"/etc/docker/registry/tls.crt"`},
			{name: "cert_sans", kind: list("names and addresses", certName, false),
				doc:     "SANs of the certificate, in addition to the host's name and address. You can't use names of the Kubernetes API.",
				example: `["registry.example.com"]`},
			{name: "directory", kind: text("path on the hosts", dataDirectory("NAME")),
				doc:     "A data directory for the unit. It is kept when the step is removed.",
				example: `"/srv/registry"`},
			{name: "user", kind: text("login name", login), fallback: `"root"`,
				doc:     "Owner of the secret, the certificate's key and the directory. The owning group has the same name as the user. If neither the host nor a package provides the user, kinstall creates a system user.",
				example: `"docker-registry"`},
			{name: "unit", kind: text("unit", unitName),
				doc:     "A systemd unit to enable and start. When one of the files changes, kinstall restarts the unit on one host at a time.",
				example: `"prometheus-node-exporter.service"`},
			{name: "sysctls", kind: textMap("map of sysctls", sysctlName, sysctlValue),
				doc:     "Kernel settings for the step's hosts. They are set before the unit starts, and at each boot.",
				example: `{ "vm.max_map_count" = 262144 }`},
			{name: "run", kind: script(),
				doc:     "A script for `sh -e`. It runs as root after the rest of the step, on one host at a time. Plans show the script. Without `unless` and `creates`, it runs once, and again whenever it changes.",
				example: `"update-ca-certificates"`},
			{name: "unless", kind: script(),
				doc:     "A script that succeeds if `run` is not needed. Every plan runs it, for at most 10 s, so it must not change anything.",
				example: `"mountpoint -q /var/lib/etcd"`},
			{name: "creates", kind: text("path on the hosts", hostPath),
				doc:     "A path that `run` creates. If the path exists, `run` is skipped.",
				example: `"/etc/ssl/dhparam.pem"`},
		},
	}
}

// The method steps reports empty steps, conflicting attributes and unknown hosts.
func (r *rules) steps() {
	for _, s := range r.inv.Steps {
		if r.good(&s.Packages, &s.Files, &s.Sysctls, &s.Secret, &s.Certificate, &s.Directory, &s.Unit, &s.Run) && len(s.Packages)+len(s.Files)+len(s.Sysctls) == 0 && s.Secret+s.Certificate+s.Directory+s.Unit+s.Run == "" {
			r.report(emptyStep.at(r.subject(&s.Name, s), "The step %q installs and runs nothing.", s.Name))
		}
		if r.good(&s.Certificate, &s.CertSANs) && s.Certificate == "" && len(s.CertSANs) > 0 {
			r.report(missingAttribute.at(r.subject(&s.CertSANs, s), "The step %q has cert_sans, but no certificate.", s.Name))
		}
		for _, condition := range []*string{&s.Unless, &s.Creates} {
			if r.good(&s.Run) && s.Run == "" && *condition != "" {
				r.report(missingAttribute.at(r.subject(condition, s), "The step %q has unless or creates, but no run.", s.Name).advise("Add run = \"…\"."))
			}
		}
		if r.good(&s.Count) && s.Count == 0 && s.Spread != "" {
			r.report(missingAttribute.at(r.subject(&s.Spread, s), "The step %q has spread, but no count.", s.Name).advise("Set the number of hosts, like count = 2."))
		}
		if s.Unless != "" && s.Creates != "" {
			r.report(conflictingAttributes.at(r.subject(&s.Creates, s), "The step %q has both unless and creates.", s.Name).advise("Remove one of them."))
		}
		if s.Before != "" && s.After != "" {
			r.report(conflictingAttributes.at(r.subject(&s.After, s), "The step %q has both before and after.", s.Name).advise("Remove one of them."))
		}
		if r.good(&s.Hosts) {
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
func script() kind {
	return written("shell script", func(_ env, s string) (string, *problem) {
		switch s = strings.TrimSpace(strings.ReplaceAll(s, "\r\n", "\n")); {
		case s == "" || strings.ContainsRune(s, 0):
			return "", problemf(invalidText, "The script is empty, or has a NUL byte in it.").advise("Write it like \"update-ca-certificates\".")
		case len(s) > maxScript:
			return "", problemf(invalidText, "The script has %d bytes; at most %d are allowed.", len(s), maxScript).advise("Add the script to the step's files, and run that file: \"sh /usr/local/lib/setup.sh\".")
		}
		return s, nil
	})
}

// fileMode returns the attribute type for an octal file mode, such as "0644". The mode must allow
// the owner to read the file.
func fileMode() kind {
	return written("permissions", func(_ env, s string) (uint32, *problem) {
		mode, err := strconv.ParseUint(s, 8, 32)
		if err != nil || mode > 0o777 || mode&0o400 == 0 || len(s) < 3 {
			return 0, problemf(invalidText, "%s is not a valid file mode.", quote(s)).advise("Write it like \"0644\", or \"0600\" for a secret.")
		}
		return uint32(mode), nil
	})
}

func certificatePath(s string) *problem {
	if problem := hostPath(s); problem != nil || strings.HasSuffix(s, ".crt") {
		return problem
	}
	return problemf(invalidPath, "%s does not end with .crt.", quote(s)).advise("Write it like \"/etc/nginx/tls.crt\". kinstall stores the key in tls.key in the same directory.")
}

var unitForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9:_.@-]*\.(service|socket|timer|path|mount)$`)

func unitName(s string) *problem {
	if len(s) <= 255 && unitForm.MatchString(s) {
		return nil
	}
	return problemf(invalidName, "%s is not the name of a systemd unit.", quote(s)).advise("Include the suffix, like \"dnsmasq.service\".")
}
