package redact

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"
)

func secretObject(annotation string, data map[string]any) map[string]any {
	return map[string]any{"apiVersion": "v1", "kind": "Secret", "data": data,
		"metadata": map[string]any{"name": "login", "annotations": map[string]any{"copy": annotation, "helm.sh/hook": "test"}}}
}

func TestSecretChange(t *testing.T) {
	old := secretObject("old", map[string]any{"same": "c2FtZQ==", "other": "b2xk", "gone": "eA=="})
	changed := secretObject("new", map[string]any{"same": "c2FtZQ==", "other": "bmV3", "token": Generated})
	shownOld, shownChanged := Set(nil).ObjectChange(old, changed)
	want := []map[string]any{
		secretObject(before, map[string]any{"same": Sensitive, "other": before, "gone": Sensitive}),
		secretObject(after, map[string]any{"same": Sensitive, "other": after, "token": Generated}),
	}
	if diff := cmp.Diff(want, []map[string]any{shownOld, shownChanged}); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(secretObject("old", map[string]any{"same": "c2FtZQ==", "other": "b2xk", "gone": "eA=="}), old); diff != "" {
		t.Errorf("the argument was modified:\n%s", diff)
	}
}

func TestCredentialsInOtherObjects(t *testing.T) {
	set := Set{}
	set.AddCredentials(map[string]any{
		"auth":     map[string]any{"adminPassword": "correct-horse", "existingSecret": "login", "user": "shopkeeper", "token": "abcd"},
		"extraEnv": []any{map[string]any{"name": "API_KEY", "value": "battery-staple"}},
	})
	got := set.Object(map[string]any{"url": "db://shopkeeper:correct-horse@db", "args": []any{"battery-staple", "login", "abcd", "abcde", int64(3)}})
	want := map[string]any{"url": "db://shopkeeper:(sensitive)@db", "args": []any{Sensitive, "login", Sensitive, "abcde", int64(3)}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestErrorsThatQuoteASecret(t *testing.T) {
	set := Set{}
	set.AddSecret(map[string]any{"apiVersion": "v1", "kind": "Secret", "data": map[string]any{"a": "aHVudGVyMg=="}, "stringData": map[string]any{"b": "two\nlines", "pin": 98765432.0}})
	err := set.Error(fmt.Errorf("denied hunter2, aHVudGVyMg==, %q, 98765432 and %v: %w", "two\nlines", 98765432.0, io.EOF))
	if want := `denied (sensitive), (sensitive), "(sensitive)", (sensitive) and (sensitive): EOF`; err.Error() != want || !errors.Is(err, io.EOF) {
		t.Errorf("error %q, want %q", err, want)
	}
}

// A plan that hides too much can't be reviewed, and a message that hides its cause helps nobody.
func TestOrdinaryTextStays(t *testing.T) {
	for _, file := range []string{
		"authentication:\n  webhook:\n    enabled: true\nauthorization:\n  mode: Webhook\ntlsPrivateKeyFile: /var/lib/kubelet/pki/kubelet.key\n",
		"command:\n- --enable-bootstrap-token-auth=true\n- --service-account-key-file=/etc/kubernetes/pki/sa.pub\n- --authorization-mode=Node,RBAC\n",
		"tolerations:\n- key: dedicated\n  value: gpu\nimagePullSecrets:\n- name: registry\nautomountServiceAccountToken: false\n",
		"env:\n- name: GOGC\n  value: \"200\"\n- name: LOG_LEVEL\n  value: debug\n- name: PASSWORD\n  valueFrom:\n    secretKeyRef:\n      key: password\n      name: db\n",
		"volumes:\n- secret:\n    secretName: tls\n    defaultMode: 420\nimage: example.com:5000/app@sha256:0123\nchart: oci://example.com:5000/app@sha256:0123\n",
		"ETCD_INITIAL_CLUSTER_TOKEN=\"wuxia\"\nETCD_KEY_FILE=\"/etc/etcd/pki/server.key\"\nETCD_CLIENT_CERT_AUTH=\"true\"\n",
		"server {\n  proxy_pass apiservers;\n}\n",
	} {
		if diff := cmp.Diff(file, Set(nil).File(file)); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
		var object map[string]any
		if yaml.Unmarshal([]byte(file), &object) == nil {
			if diff := cmp.Diff(object, Set(nil).Object(object)); diff != "" {
				t.Errorf("as an object (-want +got):\n%s", diff)
			}
		}
	}
	for _, message := range []string{
		"read token: permission denied", "read the key: EOF", "create encryption-key:one: it exists", "Basic authentication is required",
		"Deployment external-secrets: its pods are not ready", "Secret shop/db-password: spec.type is immutable", "the flag --token is required",
		"load key: open /etc/etcd/pki/server.key: no such file", `secrets "login" is forbidden: User "system:serviceaccount:shop:token:x"`,
		"git clone ssh://git@example.com/site",
	} {
		if got := Set(nil).Text(message); got != message {
			t.Errorf("%q became %q", message, got)
		}
	}
}

func TestChangedSecretsStayVisible(t *testing.T) {
	for _, c := range []struct{ old, changed, wantOld, wantChanged string }{
		{"token: one1\npassword: same\n", "token: two2\npassword: same\n", "token: " + before + "\npassword: " + Sensitive + "\n", "token: " + after + "\npassword: " + Sensitive + "\n"},
		{"token=one1\ntoken=two2\n", "token=two2\ntoken=one1\n", "token=" + before + "\ntoken=" + before + "\n", "token=" + after + "\ntoken=" + after + "\n"},
	} {
		if old, changed := Set(nil).FileChange(c.old, c.changed); old != c.wantOld || changed != c.wantChanged {
			t.Errorf("%q and %q became %q and %q", c.old, c.changed, old, changed)
		}
	}
}

func TestFormerValueOfADeclaredSecret(t *testing.T) {
	Declare("plum-blossom")
	for _, c := range []struct{ old, changed, want string }{
		{"a: pine-needle\nb: one\n", "a: plum-blossom\nb: two\n", "a: " + before + "\nb: one\n"},
		{"run --site=pine-needle -v\n", "run --site=plum-blossom -v\n", "run --site=" + before + " -v\n"},
		{"run plum-blossom --site=pine-needle\n", "run plum-blossom --site=plum-blossom\n", "run " + Sensitive + " --site=" + before + "\n"},
		{"a: |\n  pine\n\n  needle\nb: one\n", "a: plum-blossom\nb: one\n", "a: " + before + "\nb: one\n"},
		{"- one\n- plum-blossom\n", "- two\n- plum-blossom\n", "- one\n- " + Sensitive + "\n"},
		{"- one\n", "- one\n- plum-blossom\n", "- one\n"},
	} {
		if got := Previous(Set(nil).FileChange(c.old, c.changed)); got != c.want {
			t.Errorf("%q became %q, want %q", c.old, got, c.want)
		}
	}
}
