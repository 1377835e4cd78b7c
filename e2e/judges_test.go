package e2e

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// The type judge describes a validator: it checks rendered files with the real program that reads
// them, such as nginx or the kubelet.
type judge struct {
	program string
	// The field reads lists the files that the program validates together. Directories end with a
	// slash. A host is skipped if it does not have the first path in the list.
	reads []string
	// The field ask returns the shell script that runs the validation.
	ask func(files map[string]string) string
	// The field last is a regular expression for the error that the program must exit with. Some
	// programs have no validation mode, so the test makes them fail right after they have read
	// their configuration, for example with a missing file. That error shows that the configuration
	// was accepted. The field is "" for a program that must exit with 0.
	last string
	// The field never is a regular expression that the output must not match. It is for programs
	// that only print a warning about an invalid setting.
	never string
}

func judges() []judge {
	// The function words returns a value for the field "ask". The script is always the given
	// command, whatever the files contain.
	words := func(argv ...string) func(map[string]string) string {
		return func(map[string]string) string { return shell.Join(argv...) }
	}
	return []judge{
		{program: "nginx", reads: []string{"/etc/nginx/"}, ask: words(resource.NginxTest.Command()...)},
		{program: "haproxy", reads: []string{"/etc/haproxy/kinstall.cfg"}, ask: words(resource.HAProxyTest.Command()...)},
		{program: "haproxy of a node", reads: []string{"/etc/haproxy/kinstall-local.cfg"}, ask: words(resource.LocalHAProxyTest.Command()...)},
		{program: "haproxy for etcd", reads: []string{"/etc/haproxy/kinstall-etcd.cfg"}, ask: words("haproxy", "-c", "-f", "/etc/haproxy/kinstall-etcd.cfg")},
		{program: "keepalived", reads: []string{"/etc/keepalived/", keepalivedScript}, ask: askKeepalived},
		{program: "systemd", reads: []string{unitDirectory, scripts}, ask: askSystemd},
		{program: "bird", reads: []string{"/etc/kinstall/bird.conf"}, ask: words("bird", "-p", "-c", "/etc/kinstall/bird.conf")},
		// Port names resolve only on a real switch, so replace them with numbers.
		{program: "ovs-ofctl", reads: []string{"/etc/kinstall/openvswitch.flows"},
			ask: words("sh", "-c", "sed 's/tunnel0/1/g; s/pods0/2/g' /etc/kinstall/openvswitch.flows | ovs-ofctl -O OpenFlow14 parse-flows -")},
		{program: "sh", reads: []string{scripts}, ask: words("sh", "-ec", "for script in "+scripts+"*.sh; do sh -n $script; done")},
		// Run the rules and routes through iptables and ip, in a separate network namespace.
		{program: "network.sh", reads: []string{scripts + "network.sh", "/etc/kinstall/routes"}, ask: words("unshare", "--net", "sh", "-ec", `
			ip link add eth0 type veth
			ip link set eth0 up
			ip link set veth0 up
			ip route add 0.0.0.0/1 dev eth0
			ip route add 128.0.0.0/1 dev eth0
			ip -6 route add fd00::/8 dev eth0
			exec `+scripts+"network.sh")},
		{program: "sysctl", reads: []string{"/etc/sysctl.d/"}, ask: words("sh", "-c", "sysctl --dry-run -p /etc/sysctl.d/*kinstall.conf")},
		{program: "modprobe", reads: []string{"/etc/modprobe.d/"}, ask: words("modprobe", "--showconfig"), never: "ignoring bad line"},
		// Give dockerd the PID file of a running process, so that it exits right after it has read
		// its configuration.
		{program: "dockerd", reads: []string{"/etc/docker/daemon.json"}, ask: words("sh", "-c", "echo $$ >pid; /usr/sbin/dockerd --pidfile=$PWD/pid"), last: "ensure docker is not running"},
		{program: "docker", reads: []string{"/root/.docker/"}, ask: words("docker", "--config", "/root/.docker", "context", "ls"), never: "WARNING"},
		// containerd only warns about unknown settings, so check for that warning.
		{program: "containerd", reads: []string{"/etc/containerd/config.toml"}, ask: words("/usr/local/bin/containerd", "--config", "/etc/containerd/config.toml", "config", "dump"), never: "unknown key"},
		{program: "kubectl", reads: []string{"/etc/kubernetes/kubelet.conf", "/etc/kubernetes/controller-manager.conf", "/etc/kubernetes/scheduler.conf", "/var/lib/kube-proxy/kubeconfig.conf"}, ask: askKubectl},
		// Stop CoreDNS by giving its health endpoint an address that the machine does not have.
		{program: "coredns", reads: []string{corefile},
			ask:  words("sh", "-c", "sed 's/health {/health 192.0.2.1:1 {/' "+corefile+" >Corefile; KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT=1 /coredns -conf Corefile"),
			last: "listen tcp 192.0.2.1:1: bind: cannot assign requested address"},
		{program: "etcd", reads: []string{"/etc/etcd/", unitDirectory + "etcd.service"}, ask: askEtcd, last: "/dev/null/missing"},
		{program: "kube-apiserver", reads: []string{manifests + "kube-apiserver.yaml", "/etc/kubernetes/apiserver/", "/etc/kubernetes/encryption/"},
			ask: askAPIServer, last: "unable to read admission control configuration"},
		{program: "kube-controller-manager", reads: []string{manifests + "kube-controller-manager.yaml"}, ask: askPod("--kubeconfig=/missing"), last: "/missing: no such file"},
		{program: "kube-scheduler", reads: []string{manifests + "kube-scheduler.yaml"}, ask: askPod(), last: `scheduler\.conf: no such file`},
		// The kubelet and kube-proxy only warn about unknown fields, so check for that warning.
		{program: "kubelet", reads: []string{"/var/lib/kubelet/config.yaml", unitDirectory + "kubelet.service"},
			ask: askKubelet, last: "/missing: no such file", never: "strict decoding"},
		{program: "kube-proxy", reads: []string{"/var/lib/kube-proxy/config.yaml", unitDirectory + "kube-proxy.service"},
			ask: askUnit("kube-proxy.service"), last: `kubeconfig\.conf: no such file`, never: "strict decoding"},
	}
}

// The function unjudged lists the files that no program validates here, with the reason.
func unjudged() map[string]string {
	const registries = "containerd reads it when it pulls: TestRegistries"
	return map[string]string{
		"/etc/cni/net.d/10-kinstall.conflist":                     "containerd reads it when it starts pods: TestCluster",
		"/etc/containerd/certs.d/docker.io/hosts.toml":            registries,
		"/etc/containerd/certs.d/quay.io/hosts.toml":              registries,
		"/etc/containerd/certs.d/registry.example.com/hosts.toml": registries,
		"/etc/containerd/certs.d/registry.example.com/ca.crt":     "the user's own",
		"/etc/docker/certs.d/registry.example.com:5000/ca.crt":    "the user's own",
		"/var/lib/kubelet/config.json":                            "the kubelet reads it when it pulls: TestRegistries",
		"/etc/flannel/net-conf.json":                              "flannel reads it when it has an API server: TestNetworks",
		"/etc/modules-load.d/kinstall.conf":                       "names alone, which kernels have or have not",
		"/etc/kubernetes/renewal/certificates":                    "renew.sh reads it: TestOperationsRenewal",
		"/etc/kubernetes/renewal/nodes":                           "renew.sh reads it: TestOperationsRenewal",
		"/etc/kinstall/hosts":                                     "a copy of what /etc/hosts has",
		"/etc/systemd/networkd.conf.d/kinstall.conf":              "systemd-networkd reads it when it starts: TestStateStays",
		"/etc/systemd/network/05-kinstall.network":                "systemd-networkd reads it when it starts: TestStateStays",
		"/etc/systemd/logind.conf.d/zz-kinstall.conf":             "systemd-logind has no command that checks its configuration",
		"/etc/NetworkManager/conf.d/kinstall.conf":                "the lab's machines have no NetworkManager",
	}
}

// Paths that several validators read.
const (
	unitDirectory    = "/etc/systemd/system/"
	scripts          = "/usr/local/lib/kinstall/"
	keepalivedScript = scripts + "keepalived.sh"
	manifests        = "/etc/kubernetes/manifests/"
)

var ownAddress = regexp.MustCompile(`addr show to '?([0-9a-f.:]+)`)

// askKeepalived returns the script that validates keepalived's configuration. The script first adds
// the host's address to the test machine. It also writes a VRRP password file, because plans do not
// contain the password.
func askKeepalived(files map[string]string) string {
	address := ownAddress.FindStringSubmatch(files[keepalivedScript])[1]
	return "ip address add " + address + " dev eth0; echo auth_pass secret >/etc/keepalived/kinstall-password.conf\n" +
		shell.Join(resource.KeepalivedTest.Command()...) + "; code=$?; ip address delete " + address + " dev eth0; exit $code"
}

// askSystemd returns the script that verifies all units of a host, including drop-ins for packaged
// units. The script checks the output of systemd-analyze, because the exit code does not reflect
// all findings.
func askSystemd(files map[string]string) string {
	units := map[string]bool{}
	for path := range files {
		if name, ok := strings.CutPrefix(path, unitDirectory); ok && path != resource.SwapDropIn {
			name, _, _ = strings.Cut(name, ".d/")
			if _, own := files[unitDirectory+name]; own {
				units[unitDirectory+name] = true
			} else {
				units["/lib/systemd/system/"+name] = true
			}
		}
	}
	return "said=$(systemd-analyze verify --man=no --recursive-errors=no " + shell.Join(slices.Sorted(maps.Keys(units))...) + ` 2>&1); echo "$said"; test -z "$said"`
}

// askKubectl returns the script that loads every kubeconfig, including the credentials that it
// references.
func askKubectl(files map[string]string) string {
	ask := "set -e\n"
	for _, path := range slices.Sorted(maps.Keys(files)) {
		if strings.HasSuffix(path, ".conf") {
			ask += "kubectl config view --minify --flatten --kubeconfig=" + path + "\n"
		}
	}
	return ask
}

// askUnit returns a script generator that runs a unit's ExecStart command. The given arguments are
// appended, so they override the unit's own arguments.
func askUnit(unit string, arguments ...string) func(map[string]string) string {
	return func(files map[string]string) string {
		text := strings.ReplaceAll(files[unitDirectory+unit], "\\\n", "")
		_, command, _ := strings.Cut(text, "\nExecStart=")
		command, _, _ = strings.Cut(command, "\n")
		// Convert systemd's escapes to shell syntax.
		return strings.NewReplacer("%%", "%", "$$", `\$`).Replace(command) + " " + shell.Join(arguments...)
	}
}

// askKubelet returns the script that runs the kubelet. The script allows cgroup v1, so that the
// test works on any kernel.
func askKubelet(files map[string]string) string {
	const config = "/var/lib/kubelet/config.yaml"
	return "grep -q failCgroupV1 " + config + " || echo 'failCgroupV1: false' >>" + config + "\n" +
		askUnit("kubelet.service", "--kubeconfig=/missing", "--bootstrap-kubeconfig=")(files)
}

// askEtcd returns the script that runs etcd. The script copies the keys that systemd would pass as
// credentials. It also sets an invalid WAL directory, so that etcd exits after it has read its
// configuration.
func askEtcd(files map[string]string) string {
	return `set -ae
mkdir -p /run/credentials/etcd.service /run/kinstall-etcd
cp /etc/kubernetes/pki/etcd/server.crt /etc/kubernetes/pki/etcd/peer.crt /run/kinstall-etcd
cp /etc/kubernetes/pki/etcd/server.key /etc/kubernetes/pki/etcd/peer.key /run/credentials/etcd.service
. /etc/etcd/etcd.env
. /etc/etcd/bootstrap.env
` + askUnit("etcd.service", "--wal-dir=/dev/null/missing")(files)
}

// askPod returns a script generator that runs a static pod's command. The given arguments replace
// the pod's flags of the same name.
func askPod(arguments ...string) func(map[string]string) string {
	return func(files map[string]string) string {
		for path, text := range files {
			if !strings.HasPrefix(path, manifests) {
				continue
			}
			var pod corev1.Pod
			if err := yaml.UnmarshalStrict([]byte(text), &pod); err != nil {
				return "echo " + shell.Quote(path+": "+err.Error())
			}
			command := slices.DeleteFunc(pod.Spec.Containers[0].Command, func(own string) bool {
				name, _, _ := strings.Cut(own, "=")
				return slices.ContainsFunc(arguments, func(other string) bool { return strings.HasPrefix(other, name+"=") })
			})
			return shell.Join(append(command, arguments...)...)
		}
		return "echo no manifest"
	}
}

// askAPIServer returns the script that runs the API server. The script starts etcd first, because
// the API server queries etcd's features before it reads the policy files.
func askAPIServer(files map[string]string) string {
	const address = "http://127.0.0.1:2379"
	return "etcd --data-dir=etcd --listen-client-urls=" + address + " --advertise-client-urls=" + address + " >etcd.log 2>&1 &\n" +
		"trap 'kill $!' EXIT\n" + askPod("--etcd-servers="+address, "--admission-control-config-file=/missing")(files)
}

// judgesMachine is the lab machine on which the validators run. It is the only host in single.hcl.
const judgesMachine = "taishan"

// TestJudges validates kinstall's rendered files with the real programs that read them. A golden
// file cannot show whether a program accepts its content.
func TestJudges(t *testing.T) {
	w := newWorld(t, "e2e-judges", kubernetes("single")...)
	var nobody *office
	ca := nobody.appoint(t, pkix.Name{CommonName: "kinstall"}, true)
	hosts := renderedHosts(t, ca)
	w.installPackages(t)
	w.installReleases(t)
	w.send(t, "tar -x -C /", tarOf(t, credentials(t, ca, hosts)))

	t.Run("every file has one", func(t *testing.T) { everyFileHasJudge(t, hosts) })
	for _, j := range judges() {
		t.Run(j.program, func(t *testing.T) { w.hear(t, j, hosts) })
	}
	t.Run("a refusal says why", func(t *testing.T) { w.refusals(t, hosts) })
}

// isShown reports whether this program validates the given file.
func (j judge) isShown(path string) bool {
	return slices.ContainsFunc(j.reads, func(read string) bool {
		return path == read || strings.HasSuffix(read, "/") && strings.HasPrefix(path, read)
	})
}

func everyFileHasJudge(t *testing.T, hosts []rendered) {
	missing, excused := map[string]string{}, unjudged()
	found := map[string]bool{}
	for _, h := range hosts {
		for path := range h.files {
			judged := slices.ContainsFunc(judges(), func(j judge) bool { return j.isShown(path) })
			if _, ok := excused[path]; !ok && !judged {
				missing[path] = h.host
			}
			found[path] = !judged
		}
	}
	for path := range excused {
		if !found[path] {
			t.Errorf("%s needs no excuse: a program is asked about it, or no host has it", path)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(missing)) {
		t.Errorf("%s (of %s): no program is asked about it; add its judge, or the reason why there is none", path, missing[path])
	}
}

// The variable digits matches numbers. It is used to detect files that differ only in numbers and
// host names, so that only one of these files is validated.
var digits = regexp.MustCompile(`[0-9]+`)

// The method refusals checks that each load balancer's validation command explains why a
// configuration is invalid. This matters because that output is the only explanation that kinstall
// can show to the user.
func (w *world) refusals(t *testing.T, hosts []rendered) {
	for _, j := range judges() {
		if !slices.Contains([]string{"/etc/nginx/", "/etc/haproxy/kinstall.cfg", "/etc/haproxy/kinstall-local.cfg", "/etc/keepalived/"}, j.reads[0]) {
			continue
		}
		var broken []rendered
		for _, h := range hosts {
			files := maps.Clone(h.files)
			for path := range files {
				if strings.HasPrefix(path, j.reads[0]) {
					files[path] += "  bogus\n"
				}
			}
			broken = append(broken, rendered{h.host, h.name, files})
		}
		for _, a := range w.show(t, j, broken) {
			if a.code == 0 || !strings.Contains(a.said, "bogus") && !strings.Contains(a.said, "kinstall") {
				t.Errorf("%s: %s: exit code %d\n%s", j.program, a.host, a.code, a.said)
			}
		}
	}
}

func (w *world) hear(t *testing.T, j judge, hosts []rendered) {
	begin := time.Now()
	answers := w.show(t, j, hosts)
	t.Logf("asked %d times, in %s", len(answers), time.Since(begin).Round(time.Millisecond))
	last, never := regexp.MustCompile(j.last), regexp.MustCompile(j.never)
	for _, a := range answers {
		if j.last == "" && a.code != 0 || !last.MatchString(a.said) || j.never != "" && never.MatchString(a.said) {
			t.Errorf("%s: exit code %d\n%s", a.host, a.code, a.said)
		}
	}
}

// The type answer is a validator's result for one host's files.
type answer struct {
	host string
	code int
	said string
}

// The method show runs the validator j on the hosts' files and returns the results. It skips a host
// whose files differ from an earlier host's only in numbers and host names.
func (w *world) show(t *testing.T, j judge, hosts []rendered) []answer {
	t.Helper()
	var asked []string // the hosts whose files are validated
	seen, content := map[string]bool{}, map[string][]byte{}
	for _, h := range hosts {
		files := map[string]string{}
		has := false
		for path, text := range h.files {
			if j.isShown(path) {
				files[path] = text
				has = has || strings.HasPrefix(path, j.reads[0])
			}
		}
		key := digits.ReplaceAllString(strings.ReplaceAll(fmt.Sprint(files), h.name, "NAME"), "0") // fmt.Sprint sorts the map, so the key is stable
		if !has || seen[key] {
			continue
		}
		seen[key] = true
		number := fmt.Sprint(len(asked))
		asked = append(asked, h.host)
		content[number+"/ask"] = []byte(j.ask(files))
		for path, text := range files {
			content[number+"/files"+path] = []byte(text)
		}
	}
	if len(asked) == 0 {
		t.Fatalf("no host has %s", j.reads[0])
	}
	lines := strings.Split(strings.TrimSpace(w.send(t, showFiles, tarOf(t, content))), "\n")
	if len(lines) != len(asked) {
		t.Fatalf("%d answers to %d questions:\n%s", len(lines), len(asked), lines)
	}
	var answers []answer
	for i, line := range lines { // the lines are in the same order as the hosts in the slice "asked"
		code, packed, _ := strings.Cut(line, " ")
		number, err := strconv.Atoi(code)
		if err != nil {
			t.Fatal(err)
		}
		said, err := base64.StdEncoding.DecodeString(packed)
		if err != nil {
			t.Fatal(err)
		}
		answers = append(answers, answer{asked[i], number, string(said)})
	}
	return answers
}

// showFiles is the shell script that runs the validations. For each set of files, it installs the
// files, runs their validation script, and prints the exit code and the base64-encoded output.
const showFiles = `cd "$(mktemp -d)" && tar -x
for number in $(ls | sort -n); do
	cp -R "$number/files/." /
	(cd "$number" && timeout 60 sh ask </dev/null >../said 2>&1)
	echo "$? $(base64 -w 0 said)"
	(cd "$number/files" && find . -type f -print0) | (cd / && xargs -0 rm -f)
done`

// The method send runs a command on judgesMachine with the given standard input, and returns its
// output.
func (w *world) send(t *testing.T, command string, input io.Reader) string {
	t.Helper()
	ssh := w.lab.SSH(t.Context(), judgesMachine, command)
	var stdout, stderr bytes.Buffer
	ssh.Stdin, ssh.Stdout, ssh.Stderr = input, &stdout, &stderr
	if err := ssh.Run(); err != nil {
		t.Fatalf("%s: %v\n%s%s", command, err, stdout.String(), stderr.String())
	}
	return stdout.String()
}

// tarOf returns a tar archive of the files, which are keyed by path.
func tarOf(t *testing.T, files map[string][]byte) io.Reader {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, path := range slices.Sorted(maps.Keys(files)) {
		mode := int64(0o600)
		if strings.HasSuffix(path, ".sh") {
			mode = 0o700
		}
		err := w.WriteHeader(&tar.Header{Name: strings.TrimPrefix(path, "/"), Mode: mode, Size: int64(len(files[path]))})
		if err == nil {
			_, err = w.Write(files[path])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &archive
}

// The function credentials returns a certificate or key for every path that the files reference.
// Programs read these credentials before they validate the rest of their configuration.
func credentials(t *testing.T, ca *office, hosts []rendered) map[string][]byte {
	t.Helper()
	public, err := x509.MarshalPKIXPublicKey(ca.key.Public())
	if err != nil {
		t.Fatal(err)
	}
	cert, key := ca.certPEM(), ca.keyPEM(t)
	contents := map[string][]byte{
		".crt": cert, ".key": key, ".pem": slices.Concat(cert, key),
		".pub": pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}),
	}
	named := regexp.MustCompile(`/[^\s"':,=]+\.(crt|key|pem|pub)\b`)
	files := map[string][]byte{}
	for _, h := range hosts {
		for _, text := range h.files {
			for _, path := range named.FindAllString(text, -1) {
				files[path] = contents[filepath.Ext(path)]
			}
		}
	}
	return files
}

// installPackages installs the packaged programs without starting them. It creates stubs for the
// programs that the test does not install, so that systemd finds the executables that the units
// name.
func (w *world) installPackages(t *testing.T) {
	t.Helper()
	w.ssh(t, judgesMachine, `set -e
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
DEBIAN_FRONTEND=noninteractive apt-get -qq -y install --no-install-recommends bird2 docker.io haproxy keepalived libnginx-mod-stream nginx openvswitch-switch $(apt-cache pkgnames docker-cli) >/dev/null
for program in cri-dockerd dockerd flanneld; do ln -s /bin/true /usr/local/bin/$program; done
pod=/run/secrets/kubernetes.io/serviceaccount
mkdir -p $pod && echo token >$pod/token`)
}

func (w *world) installReleases(t *testing.T) {
	t.Helper()
	inv, _, diags := inventory.Load(w.inventory, inventory.Options{Env: []string{"KINSTALL_VAR_lab=" + w.lab.OperatorDir(), "KINSTALL_VAR_mirror=" + w.mirror.Dir}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	kubectl := "dl.k8s.io/release/v" + components.Default().Kubernetes + "/bin/linux/amd64/kubectl"
	releases := append(plan.Releases(inv), plan.Release{Location: kubectl, Members: []resource.Member{{To: "/usr/local/bin/kubectl"}}})
	for _, release := range releases {
		if filepath.IsAbs(release.Location) {
			continue // skip the toolbox image, which is a local file
		}
		install := "set -e; file=$(mktemp); cat >$file\n"
		if release.IsImage() { // the image has one layer, which holds the program
			install += "tar -x -O -f $file --wildcards '*.tar.gz' | tar -x -z -C /\n"
		}
		for _, member := range release.Members {
			to := shell.Quote(member.To)
			install += "mkdir -p $(dirname " + to + ")\n"
			if member.From == "" {
				install += "cp $file " + to + "\n"
			} else {
				install += "tar -x -z -O -f $file " + shell.Quote(member.From) + " >" + to + "\n"
			}
			install += "chmod 755 " + to + "\n"
		}
		archive, err := os.Open(filepath.Join(w.mirror.Dir, release.Location))
		if err != nil {
			t.Fatal(err)
		}
		w.send(t, install+"rm $file", archive)
		archive.Close()
	}
}
