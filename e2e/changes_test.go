package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kinstall/kinstall/e2e/pulse"
	"github.com/kinstall/kinstall/plan/fact"
)

// TestChanges tests rolling updates on a running cluster. kinstall changes a component on one host
// first. The component must pass its health check there before the next host is changed; otherwise
// the change is rolled back. The subtests are independent and share one cluster.
func TestChanges(t *testing.T) {
	partOf(t, "changes")
	w := newWorld(t, "e2e-changes", kubernetes("cluster")...)
	killedInstallation(t, w)
	w.apply(t) // records what the killed installation wrote, so that the subtests can compare state files
	good, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}
	for _, story := range []struct {
		name string
		test func(*testing.T, *world)
	}{
		{"a failed change is rolled back", func(t *testing.T, w *world) { rollsBack(t, w, brokenChanges()...) }},
		{"a balancer that can't be reloaded", brokenBalancer},
		{"kubelets are changed one after the other", goodKubelets},
		{"API servers are changed one after the other", goodAPIServers},
		{"killed before it has seen what it wrote", killedChange},
		{"a cable is pulled in the middle of a change", pulledCable},
		{"two applies with other hosts", twoApplies},
		{"certificates are renewed in place", renewal},
		{"manual damage is detected and repaired", brokenByHand},
	} {
		t.Run(story.name, func(t *testing.T) {
			w.write(t, string(good))
			story.test(t, w)
			w.write(t, string(good))
			r := w.apply(t)
			t.Logf("back to the first inventory: %d changes in %s", len(changed(r.stdout)), r.elapsed.Round(100*time.Millisecond))
			soundCluster(t, w)
		})
	}
}

// The type background is a kinstall process that runs concurrently with the test.
type background struct {
	*exec.Cmd
	stdout, stderr output
	begin          time.Time
	ended          chan error
}

// The type output collects a program's output. It can be read while the program runs.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

func (w *world) begin(t *testing.T, args ...string) *background {
	t.Helper()
	return w.background(t, w.lab.Exec(t.Context(), append([]string{w.kinstall}, args...)...))
}

// background starts a command on the simulated workstation.
func (w *world) background(t *testing.T, command *exec.Cmd) *background {
	t.Helper()
	b := &background{Cmd: command, begin: time.Now(), ended: make(chan error, 1)}
	b.Dir = w.dir
	b.Stdout, b.Stderr = &b.stdout, &b.stderr
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { b.ended <- b.Wait() }()
	return b
}

// kill ends the program with SIGKILL.
func (b *background) kill(t *testing.T) {
	t.Helper()
	if err := b.Process.Kill(); err != nil {
		t.Fatalf("it had ended by itself: %v\n%s%s", err, b.stdout.String(), b.stderr.String())
	}
	if err := <-b.ended; b.ProcessState.ExitCode() != -1 {
		t.Fatalf("it had ended by itself: %v\n%s%s", err, b.stdout.String(), b.stderr.String())
	}
}

// wait waits for the program to exit.
func (b *background) wait(t *testing.T) result {
	t.Helper()
	err := <-b.ended
	r := result{stdout: b.stdout.String(), stderr: b.stderr.String(), elapsed: time.Since(b.begin)}
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		r.code = exit.ExitCode()
	case err != nil:
		t.Fatal(err)
	}
	return r
}

// The function holds waits until a command succeeds on one of the machines, and returns that
// machine. The test fails if the background process exits first.
func holds(t *testing.T, w *world, b *background, limit time.Duration, machines []string, command string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	found := make(chan string, len(machines))
	for _, machine := range machines {
		go func() {
			// The loop ends when the SSH connection closes its standard input. Otherwise the loop
			// would keep polling after this function returns.
			ssh := w.lab.SSH(ctx, machine, "until { "+command+"; } </dev/null; do read -r -t 0.05; [ $? -gt 128 ] || exit 1; done")
			if _, err := ssh.StdinPipe(); err == nil && ssh.Run() == nil {
				found <- machine
			}
		}()
	}
	select {
	case machine := <-found:
		return machine
	case err := <-b.ended:
		b.ended <- err
		t.Fatalf("it ended before %s: %v\n%s%s", command, err, b.stdout.String(), b.stderr.String())
	case <-ctx.Done():
		t.Fatalf("not within %s: %s", limit, command)
	}
	return ""
}

// hasText returns a shell command that tests whether a file contains the text. The function [holds]
// runs the command twenty times per second. The command uses only shell builtins, because starting
// so many processes would slow the machines.
func hasText(file, text string) string {
	return fmt.Sprintf("{ mapfile -t lines <%s; } 2>/dev/null && [[ ${lines[*]} == *'%s'* ]]", file, text)
}

// killedInstallation installs a cluster on fresh machines, and kills kinstall twice during the
// installation.
func killedInstallation(t *testing.T, w *world) {
	t.Helper()
	begin := time.Now()
	for _, moment := range []string{"systemctl -q is-active etcd.service", "test -e /etc/kubernetes/manifests/kube-apiserver.yaml"} {
		// Wait for the lock, because a script from the killed apply may still hold it.
		b := w.begin(t, "apply", "-yes", "-lock-timeout", "2m", w.inventory)
		on := holds(t, w, b, 3*time.Minute, masters, moment)
		b.kill(t)
		t.Logf("first installation: killed after %s: %s on %s", time.Since(b.begin).Round(100*time.Millisecond), moment, on)
	}
	r := w.apply(t, "-lock-timeout", "2m")
	t.Logf("first installation: the third apply took %s; in all %s", r.elapsed.Round(100*time.Millisecond), time.Since(begin).Round(100*time.Millisecond))
	soundCluster(t, w)
}

// soundCluster checks that all services are healthy, that the plan is empty, and that no temporary
// files remain on the machines.
func soundCluster(t *testing.T, w *world) {
	t.Helper()
	serves(t, w)
	took := eventually(t, time.Minute, "nothing to do", func() string {
		if r := w.run(t, "plan", "-detailed-exitcode", w.inventory); r.code != 0 || !strings.Contains(r.stdout, "No changes") {
			return r.String()
		}
		return ""
	})
	if took > 5*time.Second {
		t.Logf("a plan says \"No changes\" %s later only", took.Round(100*time.Millisecond))
	}
	for _, host := range nodes {
		if left := w.ssh(t, host, leftovers); left != "" {
			t.Errorf("%s: left behind: %s", host, left)
		}
	}
}

// leftovers is a shell command that lists the temporary files that kinstall has left on a machine.
const leftovers = `ls -d /var/tmp/*kinstall* 2>/dev/null || true; find / -xdev \( -path /proc -o -path /sys -o -path /run -o -path /var/lib/containerd -o -path /var/lib/kubelet/pods \) -prune -o -name '.kinstall.*' -print; find /var/lib/kinstall/backup -name '*.new' -print 2>/dev/null || true`

// The function serves checks that all nodes, API servers and etcd members are healthy.
func serves(t *testing.T, w *world) {
	t.Helper()
	eventually(t, 30*time.Second, "all serves", func() string {
		r := w.kubectl(t, "get", "nodes", "--no-headers") // this request goes through the load balancer
		if r.code != 0 {
			return r.String()
		}
		if ready := strings.Count(r.stdout, " Ready "); ready != len(nodes) {
			return r.stdout
		}
		for _, host := range masters {
			if r := w.kubectl(t, "--server", "https://"+addresses[host]+":6443", "get", "--raw", "/readyz"); r.stdout != "ok" {
				return host + ": " + r.String()
			}
			const etcdctl = "etcdctl --cacert /etc/kubernetes/pki/etcd/ca.crt --cert /etc/kubernetes/pki/etcd/healthcheck-client.crt --key /etc/kubernetes/pki/etcd/healthcheck-client.key"
			ssh := w.lab.SSH(t.Context(), host, etcdctl+" --endpoints https://"+addresses[host]+":2379 endpoint health")
			if out, err := ssh.CombinedOutput(); err != nil {
				return host + ": " + string(out)
			}
		}
		return ""
	})
}

// whichProcess matches the "started" field in a host's state file. The field identifies a process,
// so it changes at every restart.
var whichProcess = regexp.MustCompile(`"started": "[^"]*"`)

// The function states returns each host's state file. The "started" fields are emptied, so that a
// restart alone does not make two states differ.
func states(t *testing.T, w *world) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, host := range nodes {
		all[host] = whichProcess.ReplaceAllString(w.ssh(t, host, "cat "+fact.StatePath), `"started": ""`)
	}
	return all
}

// The function restarted compares two results of [processes]. It returns the processes that were
// restarted in between, each as "HOST NAME".
func restarted(before, now map[string]string) []string {
	var all []string
	for _, pair := range [][2]map[string]string{{before, now}, {now, before}} {
		for process := range pair[0] {
			if _, same := pair[1][process]; !same {
				f := strings.Fields(process) // the fields are host, process name, PID and start time
				all = append(all, f[0]+" "+f[1])
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// brokenChange is a change that its component rejects.
type brokenChange struct {
	name     string // the component's name
	old, new string // the text to replace in the inventory, and its replacement
	says     string // the expected cause in the error
	hint     string
}

func brokenChanges() []brokenChange {
	// Use a bad value, because validation rejects an unknown flag before anything changes.
	const bad, says, hint = `v = "loud"`, "strconv.ParseUint: parsing", "the value of --v is invalid: check args in the inventory"
	block := func(name string) string { return name + " {\n  args = { " + bad + " }\n}\n\ndns {" }
	return []brokenChange{
		{"kubelet", "\nkubelet {", "\nkubelet {\n  args = { " + bad + " }", says, hint},
		// etcd ignores unknown environment variables, so use a bad value for a known one.
		{"etcd", "\netcd {", "\netcd {\n  args = { \"heartbeat-interval\" = \"never\" }", `invalid value \"never\" for ETCD_HEARTBEAT_INTERVAL`, ""},
		{"kube-apiserver", "dns {", block("api_server"), says, hint},
		{"kube-controller-manager", "dns {", block("controller_manager"), says, hint},
		{"kube-scheduler", "dns {", block("scheduler"), says, hint},
		{"containerd", "restrict_oom_score_adj = true", `restrict_oom_score_adj = "maybe"`, "cannot decode TOML string", ""},
		{"kube-proxy", "    conntrack = {", "    bindAddress = \"nowhere\"\n    conntrack = {", "not a valid textual representation of an IP address", ""},
	}
}

// rollsBack applies broken changes one after the other. Each change must affect only one machine,
// and must be rolled back on that machine.
func rollsBack(t *testing.T, w *world, changes ...brokenChange) {
	good, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			defer w.write(t, string(good))
			w.edit(t, c.old, c.new)
			before, remembered := processes(t, w), states(t, w)
			r := w.run(t, "apply", "-yes", w.inventory)
			w.write(t, string(good))
			refusal(t, w, r, before, remembered, c.name, c.says, c.hint)
		})
	}
}

// The function refusal checks the result of applying a broken change. The apply must report the
// cause, restart the component on only one machine, and roll the change back there.
func refusal(t *testing.T, w *world, r result, before, remembered map[string]string, program, says, hint string) {
	t.Helper()
	shown := strings.Join(strings.Fields(r.stderr+r.stdout), " ")
	for _, want := range []string{says, hint, "not started"} {
		if !strings.Contains(shown, want) {
			t.Errorf("%q is not said", want)
		}
	}
	if r.code != 1 || t.Failed() {
		t.Errorf("exit code 1 and its cause expected: %s", r)
	}
	touched := restarted(before, processes(t, w))
	if program == "kube-apiserver" {
		// Ignore two expected side effects. First, kinstall reloads nginx to drain the API server,
		// and the reload replaces nginx's worker processes. Second, a controller manager or
		// scheduler on the same host may restart if it is the leader and cannot renew its lease in
		// time.
		host := ""
		if i := slices.IndexFunc(touched, func(process string) bool { return strings.HasSuffix(process, " "+program) }); i >= 0 {
			host = strings.TrimSuffix(touched[i], " "+program)
		}
		touched = slices.DeleteFunc(touched, func(process string) bool {
			return strings.HasSuffix(process, " nginx") || process == host+" kube-controller-manager" || process == host+" kube-scheduler"
		})
	}
	if len(touched) != 1 || !strings.HasSuffix(touched[0], " "+program) {
		t.Errorf("one %s should have been touched: %v", program, touched)
	}
	took := eventually(t, time.Minute, "a plan of the inventory before", func() string {
		if r := w.run(t, "plan", "-detailed-exitcode", w.inventory); r.code != 0 || !strings.Contains(r.stdout, "No changes") {
			return r.String()
		}
		return ""
	})
	if diff := cmp.Diff(remembered, states(t, w)); diff != "" {
		t.Errorf("what the hosts remember (-before +after):\n%s", diff)
	}
	soundCluster(t, w)
	t.Logf("%s: refused and rolled back in %s, touched %v; a plan says so after %s", program, r.elapsed.Round(100*time.Millisecond), touched, took.Round(100*time.Millisecond))
}

// brokenBalancer changes a load balancer's port, and makes the change fail in three ways:
//   - A user's file prevents nginx from reloading.
//   - A firewall blocks the new port.
//   - Another process uses the port. nginx does not report this, so the plan must.
func brokenBalancer(t *testing.T, w *world) {
	const broken = "/etc/nginx/modules-enabled/99-of-the-user.conf"
	good, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, before, after, says string
		moves                     bool // whether nginx switches to the new port before the rollback
	}{
		{"a file that can't be read", "echo 'no_such_directive on;' > " + broken, "rm " + broken, `unknown directive "no_such_directive"`, false},
		{"a port that a firewall closes", "iptables -I INPUT -p tcp --dport 8444 -j DROP", "iptables -D INPUT -p tcp --dport 8444 -j DROP", "is behind a firewall", false},
		{"a firewall that no plan can see", "iptables -I INPUT -p tcp --dport 8444 ! --syn -j DROP", "iptables -D INPUT -p tcp --dport 8444 ! --syn -j DROP", "the change was rolled back", true},
		{"a port that is taken", "systemd-run --quiet --unit=taken socat TCP-LISTEN:8444,reuseaddr,fork /dev/null", "systemctl stop taken.service",
			"port 8444, which the load balancer needs, is taken by socat", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer w.write(t, string(good))
			w.ssh(t, "emei", c.before)
			w.edit(t, "kubernetes.default.svc:8443", "kubernetes.default.svc:8444")
			w.edit(t, "port  = 8443", "port  = 8444")
			before, remembered := processes(t, w), states(t, w)
			client := w.poll(t, "through the balancer", addresses["emei"]+":8443", "/version")
			r := w.run(t, "apply", "-yes", w.inventory)
			seen := client()
			t.Logf("nginx: refused in %s; %s", r.elapsed.Round(100*time.Millisecond), seen)
			if shown := strings.Join(strings.Fields(r.stderr+r.stdout), " "); r.code != 1 || !strings.Contains(shown, c.says) {
				t.Errorf("exit code 1 and %q expected: %s", c.says, r)
			}
			if len(seen.Lost) > 0 && !c.moves {
				t.Errorf("lost: %v", seen.Lost)
			}
			w.ssh(t, "emei", c.after)
			w.write(t, string(good))
			// A reload replaces nginx's workers, but not its master process.
			for _, one := range restarted(before, processes(t, w)) {
				if one != "emei nginx" {
					t.Errorf("restarted: %s", one)
				}
			}
			if diff := cmp.Diff(remembered, states(t, w)); diff != "" {
				t.Errorf("what the hosts remember (-before +after):\n%s", diff)
			}
			soundCluster(t, w)
		})
	}
}

// poller holds the results of a client that requests a URL ten times per second. Each request uses
// a new connection and is not retried.
type poller struct {
	name string
	pulse.Seen
}

// poll sends requests to an API server as an administrator until the returned function is called.
// That function waits for the last response.
func (w *world) poll(t *testing.T, name, address, path string) func() *poller {
	t.Helper()
	credentials, err := clientcmd.BuildConfigFromFlags("", w.administrator(t))
	if err != nil {
		t.Fatal(err)
	}
	administrator, err := tls.X509KeyPair(credentials.CertData, credentials.KeyData)
	if err != nil {
		t.Fatal(err)
	}
	return w.pollURL(t, name, "https://"+address+path, administrator)
}

// pollURL is like [world.poll], but accepts any URL and optional client certificates.
func (w *world) pollURL(t *testing.T, name, url string, client ...tls.Certificate) func() *poller {
	t.Helper()
	asks := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return w.lab.DialContext(ctx, network, address)
		},
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true, Certificates: client},
		DisableKeepAlives: true,
	}}
	stop := pulse.Start(func() error {
		response, err := asks.Get(url)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		switch {
		case err != nil:
			return err
		case response.StatusCode != http.StatusOK:
			return fmt.Errorf("%s: %s", response.Status, body)
		}
		return nil
	})
	return func() *poller { return &poller{name, stop()} }
}

func (p *poller) String() string {
	return fmt.Sprintf("%s: %d of %d requests lost, away for %.1f s", p.name, len(p.Lost), p.Asked, p.Away().Seconds())
}

// The function starts returns the start time of the program's process on each machine.
func starts(t *testing.T, w *world, machines []string, program string) map[string]time.Time {
	t.Helper()
	all := map[string]time.Time{}
	for _, host := range machines {
		said := w.ssh(t, host, "pid=$(pidof -s "+program+`); echo $(($(date +%s%N) / 1000000)) $(cut -d' ' -f1 /proc/uptime) $(cut -d' ' -f22 /proc/$pid/stat)`)
		var now, ticks int64
		var up float64
		if _, err := fmt.Sscan(said, &now, &up, &ticks); err != nil {
			t.Fatalf("%s: %q: %v", host, said, err)
		}
		all[host] = time.UnixMilli(now).Add(-time.Duration((up - float64(ticks)/100) * float64(time.Second)))
	}
	return all
}

// startedOneAtATime checks that the processes were restarted one at a time. Each process must have
// run long enough to count as healthy before the next process started. It returns the start times
// as text.
func startedOneAtATime(t *testing.T, program string, began map[string]time.Time, since time.Time) string {
	t.Helper()
	var order []string
	for host := range began {
		order = append(order, host)
	}
	slices.SortFunc(order, func(a, b string) int { return began[a].Compare(began[b]) })
	var said []string
	for i, host := range order {
		said = append(said, fmt.Sprintf("%s %.1f s", host, began[host].Sub(since).Seconds()))
		if began[host].Before(since.Add(-time.Second)) {
			t.Errorf("%s on %s was not restarted", program, host)
		}
		if i > 0 && began[host].Sub(began[order[i-1]]) < 3*time.Second {
			t.Errorf("%s on %s was started %s after that on %s", program, host, began[host].Sub(began[order[i-1]]), order[i-1])
		}
	}
	return program + " started at: " + strings.Join(said, ", ")
}

func goodKubelets(t *testing.T, w *world) {
	w.edit(t, "\nkubelet {", "\nkubelet {\n  args = { v = \"1\" }")
	client := w.poll(t, "through the balancer", addresses["emei"]+":8443", "/version")
	begin := time.Now()
	r := w.apply(t)
	seen := client()
	t.Log(startedOneAtATime(t, "kubelet", starts(t, w, masters, "kubelet"), begin))
	first := starts(t, w, nodes, "kubelet")
	for _, host := range nodes {
		if args := w.ssh(t, host, "tr '\\0' ' ' </proc/$(pidof kubelet)/cmdline"); !strings.Contains(args, "--v=1") {
			t.Errorf("%s: %s", host, args)
		}
	}
	// One node, the canary, must restart its kubelet before all others. After that, the
	// control-plane nodes and the workers are updated as two parallel groups, so only the gap
	// between the first two restarts is checked here.
	var order []time.Time
	for _, at := range first {
		order = append(order, at)
	}
	slices.SortFunc(order, time.Time.Compare)
	if gap := order[1].Sub(order[0]); gap < 3*time.Second {
		t.Errorf("a second kubelet was started %s after the first", gap)
	}
	t.Logf("kubelets: apply took %s; %s", r.elapsed.Round(100*time.Millisecond), seen)
	if len(seen.Lost) > 0 {
		t.Errorf("lost: %v", seen.Lost)
	}
	soundCluster(t, w)
}

func goodAPIServers(t *testing.T, w *world) {
	w.edit(t, "dns {", "api_server {\n  args = { v = \"1\" }\n}\n\ndns {")
	client := w.poll(t, "through the balancer", addresses["emei"]+":8443", "/version")
	var servers []func() *poller
	for _, host := range masters {
		servers = append(servers, w.poll(t, host, addresses[host]+":6443", "/version")) // poll /version, because /readyz fails during shutdown while the server still handles requests
	}
	begin := time.Now()
	r := w.apply(t)
	seen := client()
	t.Log(startedOneAtATime(t, "kube-apiserver", starts(t, w, masters, "kube-apiserver"), begin))
	var away []pulse.Span
	for _, stop := range servers {
		p := stop()
		t.Log(p)
		if p.Away() == 0 || p.Away() > 15*time.Second {
			t.Errorf("%s was away for %s", p.name, p.Away())
		}
		away = append(away, p.Absences...)
	}
	slices.SortFunc(away, func(a, b pulse.Span) int { return a.From.Compare(b.From) })
	for i := 1; i < len(away); i++ {
		if away[i].From.Before(away[i-1].Until) {
			t.Errorf("two were away at a time, from %s", away[i].From.Format("15:04:05.000"))
		}
	}
	for _, host := range masters {
		if args := w.ssh(t, host, "tr '\\0' ' ' </proc/$(pidof kube-apiserver)/cmdline"); !strings.Contains(args, "--v=1") {
			t.Errorf("%s: %s", host, args)
		}
	}
	t.Logf("API servers: apply took %s; %s", r.elapsed.Round(100*time.Millisecond), seen)
	if len(seen.Lost) > 0 {
		t.Errorf("lost: %v", seen.Lost)
	}
	soundCluster(t, w)
}

// killedChange kills kinstall during a rolling update, after it has written a component's new
// configuration on one host and before the health check passes. The next apply must finish a good
// change and roll back a broken change.
func killedChange(t *testing.T, w *world) {
	good, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("a good change", func(t *testing.T) {
		remembered := states(t, w)
		w.edit(t, "\nkubelet {", "\nkubelet {\n  args = { v = \"3\" }")
		b := w.begin(t, "apply", "-yes", w.inventory)
		on := holds(t, w, b, time.Minute, nodes, hasText("/etc/systemd/system/kubelet.service", "--v=3"))
		b.kill(t)
		if diff := cmp.Diff(remembered[on], states(t, w)[on]); diff != "" {
			t.Errorf("%s remembers what was not seen:\n%s", on, diff)
		}
		r := w.apply(t, "-lock-timeout", "2m")
		t.Logf("killed with --v=3 on %s; the next apply took %s", on, r.elapsed.Round(100*time.Millisecond))
		for _, host := range nodes {
			if args := w.ssh(t, host, "tr '\\0' ' ' </proc/$(pidof kubelet)/cmdline"); !strings.Contains(args, "--v=3") {
				t.Errorf("%s: %s", host, args)
			}
		}
		soundCluster(t, w)
	})
	w.write(t, string(good))
	w.apply(t)
	for _, c := range brokenChanges()[:3] {
		t.Run("a bad change of "+c.name, func(t *testing.T) {
			defer w.write(t, string(good))
			w.edit(t, c.old, c.new)
			before, remembered := processes(t, w), states(t, w)
			written := map[string]string{
				"kubelet":        hasText("/etc/systemd/system/kubelet.service", "loud"),
				"etcd":           hasText("/etc/etcd/etcd.env", "never"),
				"kube-apiserver": hasText("/etc/kubernetes/manifests/kube-apiserver.yaml", "loud"),
			}[c.name]
			b := w.begin(t, "apply", "-yes", w.inventory)
			on := holds(t, w, b, time.Minute, nodes, written)
			b.kill(t)
			r := w.run(t, "apply", "-yes", "-lock-timeout", "2m", w.inventory)
			w.write(t, string(good))
			t.Logf("killed with the bad %s on %s", c.name, on)
			refusal(t, w, r, before, remembered, c.name, c.says, c.hint)
		})
	}
}

// pulledCable disconnects a host during its update, for long enough to lose the SSH connection.
// kinstall must reconnect, take the lock again, determine the result of the running step, and
// continue.
func pulledCable(t *testing.T, w *world) {
	w.edit(t, "\nkubelet {", "\nkubelet {\n  args = { v = \"4\" }")
	before := processes(t, w)
	b := w.begin(t, "apply", "-yes", w.inventory)
	// Wait until wudang has the new unit file. Its kubelet is then restarting, or about to restart.
	holds(t, w, b, 2*time.Minute, []string{"wudang"}, hasText("/etc/systemd/system/kubelet.service", "--v=4"))
	const holder = "cat /run/kinstall.lock.writers"
	held := w.ssh(t, "wudang", holder)
	if err := w.lab.Cut(t.Context(), "wudang"); err != nil {
		t.Fatal(err)
	}
	cut := time.Now()
	<-time.After(65 * time.Second) // long enough to break the SSH connection, but too short for kinstall to give up
	if err := w.lab.Heal(t.Context(), "wudang"); err != nil {
		t.Fatal(err)
	}
	unplugged := time.Since(cut)
	r := b.wait(t)
	t.Logf("apply took %s, with wudang unplugged for %s", r.elapsed.Round(100*time.Millisecond), unplugged.Round(100*time.Millisecond))
	if r.code != 0 {
		t.Fatalf("the change does not stand: %s", r)
	}
	if again := w.ssh(t, "wudang", holder); again == held {
		t.Errorf("the lock is still held by process %s: the connection was not lost", again)
	}
	for _, host := range nodes {
		if args := w.ssh(t, host, "tr '\\0' ' ' </proc/$(pidof kubelet)/cmdline"); !strings.Contains(args, "--v=4") {
			t.Errorf("%s: %s", host, args)
		}
	}
	for _, one := range restarted(before, processes(t, w)) {
		if !strings.HasSuffix(one, " kubelet") {
			t.Logf("restarted meanwhile: %s", one)
		}
	}
	soundCluster(t, w)
}

// twoApplies runs concurrent applies that are limited to different hosts.
func twoApplies(t *testing.T, w *world) {
	w.edit(t, "\nkubelet {", "\nkubelet {\n  args = { v = \"5\" }")
	first := w.begin(t, "apply", "-yes", "-limit", "shaolin", w.inventory)
	holds(t, w, first, time.Minute, []string{"shaolin"}, "grep -q . /run/kinstall.lock && ! flock -n /run/kinstall.lock true")
	third := w.begin(t, "apply", "-yes", "-limit", "huashan", "-lock-timeout", "2m", w.inventory)
	second := w.run(t, "apply", "-yes", "-limit", "huashan", w.inventory)
	holder := "pid " + strconv.Itoa(first.Process.Pid)
	fails(t, second, 1, "shaolin: lock /run/kinstall.lock is held by", holder)
	one := first.wait(t)
	ended := time.Now()
	three := third.wait(t)
	if one.code != 0 || three.code != 0 {
		t.Fatalf("%s\n%s", one, three)
	}
	if !strings.Contains(three.stderr+three.stdout, "Waiting up to 2m0s") || !strings.Contains(three.stderr+three.stdout, holder) {
		t.Errorf("it is not said what is waited for: %s", three)
	}
	began := starts(t, w, []string{"shaolin", "huashan"}, "kubelet")
	if !began["huashan"].After(began["shaolin"].Add(3 * time.Second)) {
		t.Errorf("kubelets were started at %v", began)
	}
	t.Logf("the second is refused after %s; with -lock-timeout it begins when the first has ended, after %s, and ends %s later",
		second.elapsed.Round(10*time.Millisecond), one.elapsed.Round(100*time.Millisecond), time.Since(ended).Round(100*time.Millisecond))
}

// servedSerial is the serial number of the certificate served at an address.
func (w *world) servedSerial(t *testing.T, address string) string {
	t.Helper()
	raw, err := w.lab.DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	var serial string
	conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		serial = s.PeerCertificates[0].SerialNumber.String()
		return nil
	}})
	defer conn.Close()
	if err := conn.HandshakeContext(t.Context()); err != nil && serial == "" {
		t.Fatalf("%s: %v", address, err)
	}
	return serial
}

func served(t *testing.T, w *world) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, host := range nodes {
		ports := []string{"10250"}
		if slices.Contains(masters, host) {
			ports = append(ports, "2379", "2380", "6443")
		}
		for _, port := range ports {
			all[host+":"+port] = w.servedSerial(t, addresses[host]+":"+port)
		}
	}
	return all
}

// The function renewal changes the inventory so that all leaf certificates are due for renewal. It
// then checks that apply renews them without losing a request.
func renewal(t *testing.T, w *world) {
	w.edit(t, "endpoint = ", "cert_validity     = \"17520h\"\n  cert_renew_before = \"9000h\"\n  endpoint = ")
	before := served(t, w)
	client := w.poll(t, "through the balancer", addresses["emei"]+":8443", "/version")
	begin := time.Now()
	r := w.apply(t)
	seen := client()
	now := served(t, w)
	for _, address := range sortedKeys(before) {
		if before[address] == now[address] {
			t.Errorf("%s still serves the certificate it did", address)
		}
	}
	t.Log(startedOneAtATime(t, "etcd", starts(t, w, masters, "etcd"), begin))
	t.Log(startedOneAtATime(t, "kubelet", starts(t, w, masters, "kubelet"), begin))
	t.Logf("renewing %d certificates took %s; %s", strings.Count(r.stdout, "± cert "), r.elapsed.Round(100*time.Millisecond), seen)
	if len(seen.Lost) > 0 {
		t.Errorf("lost: %v", seen.Lost)
	}
	soundCluster(t, w)
}

func sortedKeys(m map[string]string) []string {
	var keys []string
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// brokenByHand breaks services with manual changes, and checks that plan reports them and apply
// fixes them.
func brokenByHand(t *testing.T, w *world) {
	w.ssh(t, "huashan", "systemctl stop kubelet.service")
	w.ssh(t, "wudang", "echo 'ETCD_HEARTBEAT_INTERVAL=never' >> /etc/etcd/etcd.env; systemctl restart --no-block etcd.service")
	w.ssh(t, "emei", "sed -i 's/^clusterDNS:/noSuchField: true\\nclusterDNS:/; s/^kind: .*/kind: NoSuchKind/' /var/lib/kubelet/config.yaml; systemctl restart kubelet.service")
	w.ssh(t, "shaolin", "echo '# by hand' >> /var/lib/kube-proxy/config.yaml; systemctl restart kube-proxy.service")
	var r result
	eventually(t, time.Minute, "all is in the plan", func() string {
		r = w.run(t, "plan", "-detailed-exitcode", w.inventory)
		words := slices.DeleteFunc(strings.Fields(r.stdout), func(word string) bool { return word == "|" }) // drop the prefix of log lines
		shown := strings.Join(words, " ")
		for _, want := range []string{`invalid value \"never\" for ETCD_HEARTBEAT_INTERVAL`, "NoSuchKind"} {
			if !strings.Contains(shown, want) {
				return want + " is not said: " + r.String()
			}
		}
		all := changed(r.stdout)
		for _, want := range []string{
			"huashan + unit kubelet.service",
			"wudang + unit etcd.service", "wudang ~ file /etc/etcd/etcd.env",
			"emei + unit kubelet.service", "emei ~ file /var/lib/kubelet/config.yaml",
			"shaolin ↻ unit kube-proxy.service", "shaolin ~ file /var/lib/kube-proxy/config.yaml",
		} {
			if !slices.Contains(all, want) {
				return fmt.Sprintf("the plan lacks %q: %s", want, r.stdout)
			}
		}
		return ""
	})
	if r.code != 2 {
		t.Errorf("a plan with changes: %s", r)
	}
	if !strings.Contains(r.stdout, "drift: ") {
		t.Errorf("drift is not told apart from intent: %s", r.stdout)
	}
	r = w.apply(t)
	t.Logf("repaired in %s", r.elapsed.Round(100*time.Millisecond))
	soundCluster(t, w)
}
