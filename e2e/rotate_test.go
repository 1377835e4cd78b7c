package e2e

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// noMirrorPods is an admission policy that rejects the mirror pods of static pods.
const noMirrorPods = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-mirror-pods}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  validations: [{expression: "!request.userInfo.username.startsWith('system:node:')"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-mirror-pods}
spec: {policyName: no-mirror-pods, validationActions: [Deny]}
`

// rotateWithoutMirrorPods rotates the service account key, and checks that CoreDNS gets new pods.
// For up to a minute after an API server restarts, its mirror pod can be missing or have no status.
// An admission policy makes that state last for the whole rotation.
func rotateWithoutMirrorPods(t *testing.T, w *world) {
	t.Helper()
	pods := func(label string) string {
		return w.mustKubectl(t, "-n", "kube-system", "get", "pods", "-l", label, "-o", "name")
	}
	old := pods("k8s-app=kube-dns")
	w.create(t, noMirrorPods)
	r := w.mustRun(t, "rotate", "-yes", w.inventory, "service-account")
	if found := pods("component=kube-apiserver"); found != "" {
		t.Fatalf("the policy did not reject %s", found)
	}
	if !strings.Contains(r.stdout, "Deployment kube-system/coredns") {
		t.Fatalf("CoreDNS keeps tokens that the old key signed: %s", r)
	}
	w.mustKubectl(t, append([]string{"-n", "kube-system", "wait", "--for=delete", "--timeout=60s"}, strings.Fields(old)...)...)
	w.mustKubectl(t, "delete", "validatingadmissionpolicybinding,validatingadmissionpolicy", "no-mirror-pods")
}

// TestRotate rotates each CA and the service account key while clients send ten requests per
// second. It also kills kinstall during the rotations.
func TestRotate(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-rotate", kubernetes("hosts")...)
	_, fewer := w.without(t, "hengshan")
	w.write(t, fewer)
	p := newAsker(t, w)
	// The function watched calls do() while a client sends API requests. No request may fail. The
	// client trusts the CAs that are in pki/ at the start.
	watched := func(t *testing.T, do func()) {
		t.Helper()
		asked := p.from(t, "the API through the balancer", "", "kubernetes.default.svc", net.JoinHostPort(addresses["shaolin"], "8443"))
		do()
		asked().lossless(t)
	}
	rotate := func(t *testing.T, args ...string) result {
		t.Helper()
		r := w.run(t, append([]string{"rotate", w.inventory, "-yes", "-lock-timeout", "2m"}, args...)...)
		t.Logf("rotate %s took %s", strings.Join(args, " "), r.elapsed.Round(100*time.Millisecond))
		return r
	}
	// The function interrupted runs `kinstall rotate` once for each of the given files. It kills
	// kinstall as soon as that file changes on any control-plane node. Each file marks one stage of
	// the rotation: the bundle with both CAs, a certificate from the new CA, or the bundle with
	// only the new CA.
	interrupted := func(t *testing.T, ca string, files ...string) {
		t.Helper()
		for _, file := range files {
			for _, host := range masters {
				w.ssh(t, host, "touch /run/rotate-begun")
			}
			b := w.begin(t, "rotate", "-yes", "-lock-timeout", "2m", w.inventory, ca)
			on := holds(t, w, b, 5*time.Minute, masters, "[ /etc/kubernetes/pki/"+file+" -nt /run/rotate-begun ]")
			b.kill(t)
			t.Logf("killed after %s, when %s had %s", time.Since(b.begin).Round(100*time.Millisecond), on, file)
		}
	}
	// The function sound, below, checks that the plan is empty and that pods can still use the API.
	// Each call creates a Service with the next name from this list, and waits until CoreDNS
	// resolves the name.
	services := []string{"first", "second", "third", "fourth"}
	sound := func(t *testing.T) {
		t.Helper()
		w.kubeconfig = "" // discard the cached kubeconfig, because its certificate may be from the old CA
		name := services[0]
		services = services[1:]
		w.create(t, "apiVersion: v1\nkind: Service\nmetadata: {name: "+name+"}\nspec: {ports: [{port: 1}]}\n")
		eventually(t, time.Minute, "CoreDNS learns of a new service", func() string {
			r := w.kubectl(t, "exec", "daemonset/tool", "--", "fetch", "http://"+name+".default.svc.cluster.local:1/")
			if strings.Contains(r.stderr, "dial tcp") && !strings.Contains(r.stderr, "lookup") {
				return ""
			}
			return r.String()
		})
		w.settles(t, time.Minute, "after the rotation")
	}
	tell(t, []chapter{
		{"a cluster", func(t *testing.T) {
			w.apply(t)
			w.create(t, onEachNode("tool", `["sleep", "1000000"]`))
			w.mustKubectl(t, "rollout", "status", "daemonset/tool", "--timeout=60s")
		}},
		{"the etcd CA", func(t *testing.T) {
			watched(t, func() {
				interrupted(t, "etcd", "etcd/ca.crt", "etcd/server.crt", "etcd/ca.crt")
				if r := rotate(t, "etcd"); r.code != 0 || !strings.Contains(r.stdout, "The etcd CA has been rotated.") {
					t.Fatal(r)
				}
			})
			sound(t)
		}},
		{"the kubernetes CA, until pods must be restarted", func(t *testing.T) {
			watched(t, func() {
				if r := rotate(t, "kubernetes", "-keep-pods"); r.code != 1 || !strings.Contains(r.stdout, "Deployment kube-system/coredns") || !strings.Contains(r.stderr, "would lose access to the API") {
					t.Fatal(r)
				}
			})
			w.settles(t, time.Minute, "between two stages")
		}},
		{"the rotation resumes", func(t *testing.T) {
			watched(t, func() {
				interrupted(t, "kubernetes", "apiserver.crt", "ca.crt")
				if r := rotate(t, "kubernetes"); r.code != 0 {
					t.Fatal(r)
				}
			})
			sound(t)
			if files, err := filepath.Glob(filepath.Join(w.dir, "pki", "*next*")); err != nil || len(files) > 0 {
				t.Errorf("left over: %v (%v)", files, err)
			}
		}},
		{"the service account signing key", func(t *testing.T) {
			watched(t, func() {
				interrupted(t, "service-account", "sa.pub", "sa.key", "sa.pub")
				if r := rotate(t, "service-account"); r.code != 0 {
					t.Fatal(r)
				}
			})
			sound(t)
		}},
		{"the front-proxy CA", func(t *testing.T) {
			watched(t, func() {
				interrupted(t, "front-proxy", "front-proxy-ca.crt", "front-proxy-client.crt", "front-proxy-ca.crt")
				if r := rotate(t, "front-proxy"); r.code != 0 {
					t.Fatal(r)
				}
			})
			sound(t)
		}},
	})
}
