package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/resource"
)

// newUntidyWorld installs one control-plane node and two workers. They run applications with one
// replica, a crash-looping pod with a Service, a Pending pod and a CronJob.
func newUntidyWorld(t *testing.T, name string, applications int, edits ...string) *world {
	t.Helper()
	v := components.Default()
	w := newServiceWorld(t, name, nil, append(edits, components.PreviousKubernetes, v.Kubernetes, "3.6.16", v.Etcd, `, taishan = "23"`, "")...)
	w.apply(t)
	manifest := fmt.Sprintf(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: crashing}, spec: {selector: {matchLabels: {app: crashing}},
  template: {metadata: {labels: {app: crashing}}, spec: {terminationGracePeriodSeconds: 1, containers: [{name: a, image: %[1]q, command: [sh, -c, "sleep 8; exit 1"]}]}}}}
---
{apiVersion: batch/v1, kind: CronJob, metadata: {name: report}, spec: {schedule: "* * * * *",
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: %[1]q, command: [sleep, "3"]}]}}}}}}
`, components.Toolbox) + serviceFor("crashing", "app: crashing")
	var ready []string
	for i := range applications {
		name := fmt.Sprint("app-", i)
		manifest, ready = manifest+webServers("Deployment", name, name, "", ""), append(ready, "deployment/"+name)
	}
	w.create(t, webServers("Deployment", "pending", "pending", "", pinnedTo("nowhere"))+"---\n"+manifest)
	w.awaitWorkloads(t, "default", ready...)
	return w
}

// briefly runs a routine task, which must succeed and print about a screen and the wanted texts.
func (w *world) briefly(t *testing.T, command string, wanted ...string) string {
	t.Helper()
	mostLines := 75
	if strings.Contains(command, "-renew-now") { // it has a rolling update of every component
		mostLines = 100
	}
	r := w.mustRun(t, append(strings.Fields(command), w.inventory)...)
	said := r.stdout + r.stderr
	counted := regexp.MustCompile(`(?m)^.*(  … |] done: ).*\n`).ReplaceAllString(said, "") // a slow machine reports more waits
	if command == "apply -yes" {                                                           // without the diffs that follow from the edit
		counted = regexp.MustCompile(`(?ms)^# (workstation|host \S+ \([0-9.]+\))$.*?[^@]\n\n`).ReplaceAllString(counted, "")
	}
	if t.Logf("%s: %d lines, %s", command, strings.Count(said, "\n"), r); strings.Count(counted, "\n") > mostLines {
		t.Errorf("%s prints more than %d lines", command, mostLines)
	}
	etcdSays(t, oneLine(said), wanted...)
	return said
}

// TestOperationsEveryday runs the routine tasks of a small team.
func TestOperationsEveryday(t *testing.T) {
	partOf(t, "operations")
	w := newUntidyWorld(t, "e2e-everyday", 12, "dns {", `authorization { administrators = ["anna", "ben"] }
dns {`)
	inventory := filepath.Base(w.inventory)
	t.Run("a colleague finishes a restore, which ends the access that came back", func(t *testing.T) {
		const addons = "addon \"shop\" { chart = \"shop\" }\naddon \"tenant\" { manifests = [\"tenant.yaml\"] }\naddon \"theirs\" { manifests = [\"theirs.yaml\"] }\n"
		w.shell(t, `mkdir -p shop/templates; printf 'apiVersion: v2\nname: shop\nversion: 1.0.0\n' >shop/Chart.yaml
object() { printf -- '---\napiVersion: %s\nkind: %s\nmetadata: {name: %s, namespace: default}\n' "$@"; }
binding() { object rbac.authorization.k8s.io/v1 RoleBinding $1; printf 'roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}\nsubjects: [{kind: User, name: carol}]\n'; }
token() { object v1 Secret "$1, annotations: {kubernetes.io/service-account.name: default}"; echo 'type: kubernetes.io/service-account-token'; }
cp -r shop stays; { token stays; binding stays; } >stays/templates/old.yaml; object v1 ConfigMap stays >stays/templates/all.yaml
{ object v1 Secret orders; binding shop; } >shop/templates/all.yaml
{ object v1 Secret notes; token tenant; binding tenant; } >tenant.yaml; binding theirs >theirs.yaml`)
		w.edit(t, "dns {", addons+"addon \"stays\" { chart = \"stays\" }\ndns {")
		w.apply(t)
		w.shell(t, "for name in ben anna; do KUBECONFIG=team kinstall kubeconfig -merge -admin $name "+inventory+"; done; kinstall backup -clear -out old.backup "+inventory)
		holds := func(objects string, benHasAccess bool) {
			t.Helper()
			for name, want := range map[string]bool{"anna": true, "ben": benHasAccess} {
				if r := w.kubectl(t, "--kubeconfig=team", "--context=wuxia-kinstall:admin:"+name, "get", "nodes"); (r.code == 0) != want {
					t.Errorf("%s: %s", name, r)
				}
			}
			if got := w.mustKubectl(t, "get", "secrets,rolebindings", "-l", "!owner", "-o", "jsonpath={.items[*].metadata.name}"); got != objects {
				t.Errorf("the cluster has %q, want %q", got, objects)
			}
		}
		holds("notes orders stays tenant shop stays tenant theirs", true)
		w.shell(t, "rm stays/templates/old.yaml")
		w.edit(t, addons, "removed \"theirs\" {}\n")
		w.edit(t, `, "ben"`, "")
		w.apply(t)
		holds("theirs", false)

		w.shell(t, "kinstall restore -yes -verbose "+inventory+` old.backup >log 2>&1 &
until grep -q 's] .* etcd-restore ' log; do kill -0 $! || { cat log; exit 1; }; sleep 0.1; done; kill -9 $!`)
		const colleague = "export XDG_CACHE_HOME=$PWD/other-cache; "
		refusal := w.shell(t, colleague+"! kinstall apply -yes -lock-timeout 1m "+inventory)
		etcdSays(t, refusal.stdout, "restore-unfinished")
		etcdSays(t, w.shell(t, colleague+"! kinstall reboot -yes "+inventory).stdout, "restore-unfinished")
		resumed := w.shell(t, colleague+etcdCommand(t, w.hintOf(t, "restore-unfinished"), "kinstall restore")+" -yes")
		t.Log(resumed)
		etcdSays(t, resumed.stdout, "kinstall:admin:ben", "Helm release default/shop", "Secret default/notes")
		holds("notes orders theirs", false)
		etcdSays(t, w.mustRun(t, "plan", w.inventory).stdout, "- release default/shop", "- object v1/Secret/default/notes", "data-loss")

		w.briefly(t, "restore -yes -clear -from shaolin") // it keeps what the last restore brought back
		holds("notes orders theirs", false)
		w.apply(t)
		holds("theirs", false)
		w.briefly(t, "restore -yes -clear -undo", "Helm release default/shop")
		holds("notes orders theirs", false)
		w.apply(t)
	})
	t.Run("a restore narrows the roles of bindings again, also in a renamed chart", func(t *testing.T) {
		w.shell(t, `cp -r shop team-chart; sed s/theirs/in-chart/ theirs.yaml >team-chart/templates/all.yaml; sed s/theirs/in-file/ theirs.yaml >team.yaml
sed s/theirs/stays/ theirs.yaml >stays/templates/role.yaml; sed s/stays/team/ stays/templates/all.yaml >>team-chart/templates/all.yaml`)
		w.edit(t, "dns {", "addon \"old-name\" { chart = \"team-chart\" }\naddon \"team\" { manifests = [\"team.yaml\"] }\ndns {")
		w.apply(t)
		w.shell(t, "kinstall backup -clear -out wide.backup "+inventory+"; sed -i s/edit/view/ team.yaml team-chart/templates/all.yaml stays/templates/role.yaml")
		w.mustKubectl(t, "delete", "rolebindings", "in-chart", "in-file", "stays")
		w.edit(t, "old-name", "new-name")
		w.apply(t)
		t.Log(w.mustRun(t, "restore", "-yes", w.inventory, "wide.backup"))
		narrowed := func() {
			t.Helper()
			if got := w.mustKubectl(t, "get", "rolebindings", "in-chart", "in-file", "stays", "-o", "jsonpath={..roleRef.name}"); got != "view view view" {
				t.Errorf("the roles are %q", got)
			}
		}
		narrowed()
		etcdSays(t, w.apply(t).stdout, "- release default/old-name")
		narrowed()
	})
	t.Run("a registry's password changes, and monitoring lacks it", func(t *testing.T) {
		before := must(os.ReadFile(w.inventory))
		w.edit(t, `runtime "containerd" {`, "runtime \"containerd\" {\nregistry \"registry.example\" {\nusername = \"a\"\npassword_file = \"password\"\n}")
		w.put(t, "password", []byte("first"), 0o600)
		w.apply(t)
		w.put(t, "password", []byte("second"), 0o600)
		if said := w.briefly(t, "apply -yes", "for up to five minutes"); strings.Contains(said, "kinstall kubeconfig") {
			t.Error("the apply recommends a kubeconfig")
		}
		w.reports(t)
		etcdSays(t, w.shell(t, "mv password away; trap 'mv away password' EXIT; env -u HOME -u XDG_CACHE_HOME kinstall status "+inventory).stdout, "healthy: ", "can't read password")
		w.shell(t, "mkdir clone; cp -a pki *.tar *.lock.hcl clone")
		w.put(t, "clone/"+inventory, before, 0o600)
		etcdSays(t, w.shell(t, "! kinstall status clone/"+inventory).stdout, "the inventory is outdated")
	})
	t.Run("sudo forbids programs", func(t *testing.T) {
		w.ssh(t, "huashan", "echo 'Defaults noexec' >/etc/sudoers.d/noexec")
		defer w.ssh(t, "huashan", "rm /etc/sudoers.d/noexec")
		const login = "ssh {\nuser = \"operator\""
		w.edit(t, "ssh {", login)
		defer w.edit(t, login, "ssh {")
		etcdSays(t, oneLine(w.run(t, "plan", w.inventory).stdout), "sudoers sets noexec")
	})
	t.Run("the certificates are renewed now", func(t *testing.T) {
		served := func() string {
			return w.ssh(t, "shaolin", "openssl s_client -connect 10.88.0.11:6443 </dev/null 2>/dev/null | openssl x509 -noout -serial")
		}
		before := served()
		if w.briefly(t, "apply -yes -renew-now", "restarts: "); served() == before {
			t.Error("the API server has its previous certificate")
		}
		w.settles(t, 2*time.Minute, "after the renewal")
	})
	t.Run("a worker is removed after a restart of the API server", func(t *testing.T) {
		w.edit(t, "dns {", "api_server {\nargs = { v = \"1\" }\n}\ndns {")
		w.briefly(t, "apply -yes", "1 to restart", "1 restarted")
		w.edit(t, `, kunlun = "22"`, "")
		if said := w.briefly(t, "apply -yes", "kube-proxy may restart"); strings.Contains(said, "may not have reconnected") {
			t.Error("the removal waits on a timer")
		}
	})
	t.Run("a restore keeps a forgotten host out", func(t *testing.T) {
		w.shell(t, "kinstall backup -clear -out with-worker.backup "+inventory)
		w.mustKubectl(t, "delete", "deployments,cronjobs", "--all")
		w.ssh(t, "huashan", "systemctl stop kubelet")
		w.edit(t, `huashan = "21"`, "")
		w.apply(t, "-forget", "huashan")
		w.mustRun(t, "restore", "-yes", "-clear", w.inventory, "with-worker.backup")
		if got := w.mustKubectl(t, "get", "nodes,validatingadmissionpolicies", "-o", "jsonpath={.items[*].metadata.name}"); got != "shaolin kinstall-forgotten-huashan" {
			t.Errorf("the nodes and policies: %s", got)
		}
	})
	t.Run("reset", func(t *testing.T) { w.briefly(t, "reset -confirm wuxia") })
}

// TestAvailabilityUntidy reboots a cluster five times while its users work.
func TestAvailabilityUntidy(t *testing.T) {
	partOf(t, "availability")
	w := newUntidyWorld(t, "e2e-untidy", 6)
	for _, name := range []string{"a", "b", "c"} {
		w.put(t, name+".yaml", []byte(webServers("Deployment", name, name, "replicas: 2", "")), 0o600)
	}
	w.mustKubectl(t, "create", "pdb", "crashing", "--selector=app=crashing", "--min-available=1")
	w.mustKubectl(t, "set", "image", "deployment/app-0", "a=INVALID") // its rollout is stuck
	w.create(t, fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 3, selector: {matchLabels: {app: db}},
  template: {metadata: {labels: {app: db}}, spec: {terminationGracePeriodSeconds: 1, containers: [{name: a, image: %q,
    envFrom: [{configMapRef: {name: db, optional: true}}], env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}],
    command: [sh, -c, '[ "$POD" != "$BROKEN" ] && exec sleep 9000']}]}}}}`, components.Toolbox))
	w.awaitWorkloads(t, "default", "statefulset/db")
	w.mustKubectl(t, "create", "configmap", "db", "--from-literal=BROKEN=db-0")
	w.mustKubectl(t, "delete", "--wait=false", "pod", "db-0")
	eventually(t, 2*time.Minute, "the crash loops", func() string {
		if r := w.mustRun(t, "reboot", "-dry-run", w.inventory); !strings.Contains(oneLine(r.stdout), "it stays on the node") || !strings.Contains(oneLine(r.stdout), "recreates no working pod") {
			return r.String()
		}
		return ""
	})
	ctx, stop := context.WithCancel(t.Context())
	var users sync.WaitGroup
	defer users.Wait()
	defer stop()
	var changes atomic.Int64
	users.Go(func() {
		actions := []string{"apply --validate=false -f X.yaml", "apply --validate=false -f X.yaml", "scale deployment/X --replicas=0", "scale deployment/X --replicas=2", "scale deployment/X --replicas=3",
			"rollout restart deployment/X", "delete --wait=false deployment/X", "delete --wait=false deployment/X service/X"}
		random := rand.New(rand.NewPCG(90, 0))
		for tick := time.Tick(5 * time.Second); ctx.Err() == nil; <-tick {
			command := strings.ReplaceAll(actions[random.IntN(len(actions))], "X", string('a'+random.Int32N(3)))
			if w.kubectl(t, strings.Fields(command)...).code == 0 { // else the object or the API is gone
				changes.Add(1)
			}
		}
	})
	for range 5 {
		said := w.briefly(t, "reboot -yes")
		if strings.Contains(said, "not announce") || changes.Swap(0) == 0 {
			t.Error("a false alarm, or the users changed nothing")
		}
		if taints := w.mustKubectl(t, "get", "nodes", "-o", "jsonpath={..taints}"); strings.Contains(taints, resource.PendingTaint) {
			t.Errorf("the nodes keep the taints %s", taints)
		}
	}
}

// TestBenchmarkRemovalAfterRestart removes a worker right after a restart of the only API server.
func TestBenchmarkRemovalAfterRestart(t *testing.T) {
	partOf(t, "bench")
	const commit = "91c90e71"
	binary := filepath.Join(buildEarlier(t, commit), "kinstall")
	current := newUntidyWorld(t, "bench-removal", 0)
	earlier := *current
	earlier.kinstall = binary
	var times []time.Duration
	for _, w := range []*world{&earlier, current} {
		w.apply(t)
		w.mustKubectl(t, "delete", "--request-timeout=1m", "--cascade=foreground", "deployments,cronjobs", "--all")
		w.create(t, webServers("Deployment", "web", "web", "replicas: 4", ""))
		w.awaitWorkloads(t, "default", "deployment/web")
		whole := string(must(os.ReadFile(w.inventory)))
		w.edit(t, "dns {", "api_server {\nargs = { v = \"1\" }\n}\ndns {")
		w.apply(t)
		w.edit(t, `, kunlun = "22"`, "")
		r := w.apply(t, "-verbose")
		t.Log(r)
		times = append(times, r.elapsed)
		w.write(t, whole)
	}
	t.Logf("the removal takes %.2f times as long as in %s: %s instead of %s", times[1].Seconds()/times[0].Seconds(), commit, times[1], times[0])
}
