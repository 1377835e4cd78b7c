package e2e

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	sharedAddress = "10.88.0.40"
	// awayAtMost is the longest allowed API outage when the host with the virtual IP loses power.
	awayAtMost = 3 * time.Second
)

// balancers are the hosts of the load balancer in testdata/vip.hcl.
var balancers = []string{"wudang", "emei"}

// TestAvailabilityVirtualAddress tests two hosts with a virtual IP, and cuts the power of each, one
// at a time.
func TestAvailabilityVirtualAddress(t *testing.T) {
	partOf(t, "availability")
	w := newWorld(t, "e2e-vip", kubernetes("vip")...)
	var one, other string // the first holder of the virtual IP, and the other host
	tell(t, []chapter{
		{"installed", func(t *testing.T) {
			t.Logf("installed: %.1f s", w.apply(t).elapsed.Seconds())
			// If both hosts start at the same time, the first host in the list gets the virtual IP.
			// Otherwise the host that started first keeps the virtual IP.
			if one = w.whoHolds(t); !slices.Contains(balancers, one) {
				t.Fatalf("%q have the address", one)
			}
			other = map[string]string{"wudang": "emei", "emei": "wudang"}[one]
			w.unchanged(t)
			for _, host := range append([]string{"shaolin"}, balancers...) {
				if said := w.ssh(t, host, "getent ahosts kubernetes.default.svc"); !strings.HasPrefix(said, sharedAddress) {
					t.Errorf("%s finds the endpoint at %s", host, said)
				}
			}
			if r := w.kubectl(t, "--server", "https://"+sharedAddress+":8443", "get", "nodes"); r.code != 0 {
				t.Errorf("through the address itself: %s", r)
			}
			if said := w.ssh(t, "emei", "stat -c '%a %U' /etc/keepalived/kinstall-password.conf"); said != "600 root" {
				t.Errorf("the password's file: %s", said)
			}
		}},
		{"a service of the user's own", func(t *testing.T) {
			w.ssh(t, "shaolin", "systemd-run --quiet --unit greeting socat TCP-LISTEN:8081,fork,reuseaddr SYSTEM:'echo hello'")
			eventually(t, 20*time.Second, "the listener leads to it", func() string {
				connection, err := w.lab.DialContext(t.Context(), "tcp", sharedAddress+":8080")
				if err != nil {
					return err.Error()
				}
				defer connection.Close()
				if err := connection.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
					return err.Error()
				}
				if said, err := io.ReadAll(connection); string(said) != "hello\n" {
					return fmt.Sprintf("%q, %v", said, err)
				}
				return ""
			})
		}},
		{"the host that has it loses its power", func(t *testing.T) { w.losesPower(t, one, other) }},
		{"and the other", func(t *testing.T) { w.losesPower(t, other, one) }},
		{"the load balancer's process dies", func(t *testing.T) {
			ended := w.poll(t, "nginx is killed", sharedAddress+":8443", "/readyz")
			w.ssh(t, one, "systemctl kill -s KILL nginx.service; systemctl stop nginx.service")
			eventually(t, time.Minute, "the address moves", func() string { return w.holder(t, other) })
			time.Sleep(2 * time.Second)
			t.Log(ended())
			w.ssh(t, one, "systemctl start nginx.service")
			w.stays(t, other)
		}},
		{"a change goes to the host that has it last", func(t *testing.T) {
			ended := w.poll(t, "another router ID", sharedAddress+":8443", "/readyz")
			w.edit(t, "  vip   = ", "  router_id = 41\n  vip   = ")
			r := w.apply(t)
			t.Log(ended())
			turn := func(host string) int {
				return strings.Index(r.stdout, fmt.Sprintf("%-8s ↻ unit keepalived.service", host))
			}
			first, last := turn(one), turn(other)
			if first < 0 || last < first {
				t.Errorf("the order: %s", r)
			}
			w.stays(t, w.whoHolds(t))
		}},
		{"nginx refuses its configuration", w.refuses},
		{"somebody else has the address", func(t *testing.T) {
			w.ssh(t, "shaolin", "ip address add 10.88.0.41/32 dev eth0")
			w.edit(t, sharedAddress, "10.88.0.41")
			r := w.run(t, "apply", "-yes", w.inventory)
			said := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
			if r.code == 0 || !strings.Contains(said, "has load_balancer.vip 10.88.0.41") {
				t.Errorf("%s", r)
			}
			w.edit(t, "10.88.0.41", "10.89.0.41")
			r = w.run(t, "apply", "-yes", w.inventory)
			if said := strings.Join(strings.Fields(r.stdout+r.stderr), " "); r.code == 0 || !strings.Contains(said, "which is outside the host's networks") {
				t.Errorf("%s", r)
			}
			w.edit(t, "10.89.0.41", sharedAddress)
			w.ssh(t, "shaolin", "ip address del 10.88.0.41/32 dev eth0")
		}},
		{"nothing is left to do", func(t *testing.T) {
			w.apply(t)
			w.unchanged(t)
		}},
		{"nginx is patched without a lost request", func(t *testing.T) { w.patchHolder(t, sharedAddress+":8443") }},
	})
}

// TestAvailabilityVirtualAddressComes adds a second load balancer and a virtual IP to a running
// cluster. No client switches to the virtual IP before it works.
func TestAvailabilityVirtualAddressComes(t *testing.T) {
	partOf(t, "availability")
	w := newWorld(t, "e2e-vip", kubernetes("vip")...)
	const shared, alone = "hosts = [\"wudang\", \"emei\"]\n  vip   = \"" + sharedAddress + "\"", "hosts = [\"wudang\"]"
	w.edit(t, shared, alone)
	w.edit(t, "host \"emei\" {", "host \"emei\" {\n  roles   = [\"worker\"]")
	w.apply(t)
	ready := func() string {
		return w.mustKubectl(t, "get", "nodes", "-o", `jsonpath={range .items[*]}{.metadata.name} {.status.conditions[?(@.type=="Ready")].lastTransitionTime} {end}`)
	}
	before := ready()
	w.edit(t, alone, shared)
	ended := w.poll(t, "the address comes", "10.88.0.12:8443", "/readyz")
	r := w.apply(t)
	p := ended()
	t.Logf("%s; %.1f s", p, r.elapsed.Seconds())
	if len(p.Lost) > 0 {
		t.Errorf("lost: %v", p.Lost)
	}
	if after := ready(); after != before {
		t.Errorf("nodes were not Ready for a while: since %s, then %s", before, after)
	}
	w.stays(t, w.whoHolds(t))
	w.unchanged(t)
}

// whoHolds returns the hosts that have the virtual IP.
func (w *world) whoHolds(t *testing.T) string {
	t.Helper()
	var holders []string
	for _, host := range balancers {
		if w.ssh(t, host, "ip -o address show to "+sharedAddress) != "" {
			holders = append(holders, host)
		}
	}
	return strings.Join(holders, " ")
}

// The method holder returns "" if only the given host has the virtual IP. Use it as a condition in
// [eventually].
func (w *world) holder(t *testing.T, host string) string {
	t.Helper()
	if holders := w.whoHolds(t); holders != host {
		return fmt.Sprintf("%q have it", holders)
	}
	return ""
}

func (w *world) holds(t *testing.T, host string) {
	t.Helper()
	if wrong := w.holder(t, host); wrong != "" {
		t.Fatalf("%s, not %s", wrong, host)
	}
}

// The method stays checks that a host keeps the virtual IP for ten seconds, and that no request
// fails during that time.
func (w *world) stays(t *testing.T, host string) {
	t.Helper()
	w.holds(t, host)
	ended := w.poll(t, "it stays on "+host, sharedAddress+":8443", "/readyz")
	time.Sleep(10 * time.Second)
	p := ended()
	w.holds(t, host)
	t.Log(p)
	if len(p.Lost) > 0 {
		t.Errorf("lost: %v", p.Lost)
	}
}

// losesPower cuts the power of the host that has the virtual IP, and then restarts the host.
// Meanwhile clients send requests and run a watch through the virtual IP.
func (w *world) losesPower(t *testing.T, host, other string) {
	w.holds(t, host)
	ended, watched := w.poll(t, "without "+host, sharedAddress+":8443", "/readyz"), w.watchThrough(t, sharedAddress+":8443")
	time.Sleep(3 * time.Second)
	if err := w.lab.Stop(t.Context(), host); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
	p := ended()
	t.Log(p)
	if p.Away() > awayAtMost {
		t.Errorf("the API was away for %.1f s", p.Away().Seconds())
	}
	t.Logf("a watch had no event for %.1f s", watched().Seconds())
	if err := w.lab.Start(t.Context(), host); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "keepalived runs again", func() string {
		if state := w.ssh(t, host, "systemctl is-active keepalived.service || true"); state != "active" {
			return state
		}
		return ""
	})
	w.stays(t, other)
}

// watchResumes is the longest time that a watch may receive no events after the virtual IP moves.
// It is long because an idle client detects a dead connection only when it sends its next packet,
// which takes 30 seconds.
const watchResumes = 50 * time.Second

// watchThrough watches a ConfigMap through the given address, and restarts the watch whenever it
// ends. A second client updates the ConfigMap five times per second, directly at an API server. The
// returned function waits until events arrive again, and returns the longest time between two
// events.
func (w *world) watchThrough(t *testing.T, address string) func() time.Duration {
	t.Helper()
	client := func(server string) corev1.ConfigMapInterface {
		config, err := clientcmd.BuildConfigFromFlags("", w.administrator(t))
		if err != nil {
			t.Fatal(err)
		}
		config.Host, config.Dial = "https://"+server, w.lab.DialContext
		c, err := corev1.NewForConfig(config)
		if err != nil {
			t.Fatal(err)
		}
		return c.ConfigMaps("default")
	}
	ctx, cancel := context.WithCancel(t.Context())
	writer, watcher := client("10.88.0.11:6443"), client(address)
	var mu sync.Mutex
	last, longest := time.Now(), time.Duration(0)
	var all sync.WaitGroup
	all.Go(func() {
		object := &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "beat"}}
		for n := 0; ctx.Err() == nil; n++ {
			object.Data = map[string]string{"n": fmt.Sprint(n)}
			if _, err := writer.Update(ctx, object, metav1.UpdateOptions{}); err != nil {
				_, _ = writer.Create(ctx, object, metav1.CreateOptions{})
			}
			time.Sleep(200 * time.Millisecond)
		}
	})
	all.Go(func() {
		for ctx.Err() == nil {
			watch, err := watcher.Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=beat"})
			if err != nil {
				time.Sleep(100 * time.Millisecond)
				continue
			}
			for range watch.ResultChan() {
				mu.Lock()
				longest, last = max(longest, time.Since(last)), time.Now()
				mu.Unlock()
			}
		}
	})
	return func() time.Duration {
		eventually(t, watchResumes, "the watch goes on", func() string {
			mu.Lock()
			defer mu.Unlock()
			if silent := time.Since(last); silent > time.Second {
				return fmt.Sprintf("no event for %.1f s", silent.Seconds())
			}
			return ""
		})
		cancel()
		all.Wait()
		return longest
	}
}

// The method refuses checks that apply fails without an outage when nginx rejects its
// configuration. To cause the rejection, it adds an invalid configuration file that kinstall does
// not manage.
func (w *world) refuses(t *testing.T) {
	const config = "/etc/nginx/stream.d/kinstall.conf"
	on := "emei"
	state := "sha256sum " + config + "; pidof nginx"
	w.ssh(t, on, "echo 'no_such_directive on;' >/etc/nginx/stream.d/zz-user.conf; echo '# by hand' >>"+config)
	before := w.ssh(t, on, state)
	ended := w.poll(t, "a configuration is refused", sharedAddress+":8443", "/readyz")
	r := w.run(t, "apply", "-yes", w.inventory)
	if p := ended(); len(p.Lost) > 0 {
		t.Errorf("%s: %v", p, p.Lost)
	}
	if said := r.stdout + r.stderr; r.code != 1 || !strings.Contains(said, "nginx -t -q") || !strings.Contains(said, "no_such_directive") || !strings.Contains(said, config+" and the running services are unchanged") {
		t.Errorf("%s", r)
	}
	if after := w.ssh(t, on, state); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	w.ssh(t, on, "rm /etc/nginx/stream.d/zz-user.conf")
	w.apply(t)
	if now := w.ssh(t, on, "tail -n 1 "+config); now != "}" {
		t.Errorf("the file still ends with %q", now)
	}
}
