package redact

import (
	"encoding/base64"
	"fmt"
	"strings"
)

// canaryMark is a part of every secret. Its length is a multiple of three, and it starts the secret, so
// that it is also recognizable in base64.
const canaryMark = "CANARY"

// HasCanary reports whether a text contains a secret from Canaries.
func HasCanary(text string) bool {
	return strings.Contains(text, canaryMark) || strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(canaryMark)))
}

// Canaries generates texts and objects that contain a marked secret, for the tests that search
// kinstall's output.
type Canaries struct{ IntN func(n int) int }

var (
	canaryNames = strings.Fields(`password db-password PGPASSWORD admin_pass passphrase token API_TOKEN bearerToken rfc2136-tsig-secret client_secret
		SECRET_KEY_BASE apiKey api-key AWS_SECRET_ACCESS_KEY licenseKey client-key-data auth credentials cookie-secret sentry.dsn requirepass`)
	// In the following shapes, NAME is the name of a credential, and VALUE is its value.
	lineShapes = []string{
		"--NAME=VALUE", "start --NAME VALUE --verbose", "NAME=VALUE", `level=error NAME="VALUE VALUE" retry=1`, `{"NAME":"VALUE"}`, `body: "{\"NAME\": \"VALUE\"}"`,
		`["--NAME", "VALUE"]`, "map[NAME:VALUE]", "login failed for NAME: VALUE", "<NAME>VALUE</NAME>", `Environment="NAME=VALUE"`,
		"postgres://app:VALUE@db:5432/app", "https://VALUE@example.com/site.git", "https://example.com/hook?a=1&NAME=VALUE", "app:VALUE@tcp(db:3306)/app",
		"Authorization: Bearer VALUE", "curl -u app:VALUE https://example.com", `{Name:"NAME", Value:"VALUE"}`, `[{"name":"UPSTREAM","value":"VALUE"}]`,
		"-----BEGIN EC PRIVATE KEY-----\nVALUE\n-----END EC PRIVATE KEY-----", "https://hooks.slack.com/services/T0/B0/VALUE", "ghp_VALUE0123456789",
	}
	fileShapes = []string{
		"a:\n  NAME: VALUE and VALUE\n", "NAME: |\n  VALUE\n  VALUE\nnext: 1\n", "NAME:\n- VALUE\n", "[db]\n  NAME = 'VALUE'\n", "export NAME=VALUE\n", "# NAME: VALUE\n",
		"{\n  \"NAME\": \"VALUE\",\n  \"a\": 1\n}\n", "port 6379\nNAME VALUE\n", "args:\n- --NAME\n- VALUE\n", "a: {NAME: VALUE, b: 1}\n", "NAME: [VALUE, VALUE]\n",
		"env:\n- name: NAME\n  value: VALUE\n", "    env:\n    - name: UPSTREAM\n      value: VALUE\n", "env:\n  - value: VALUE\n    name: UPSTREAM\n", "headers:\n  X-Tenant: VALUE\n",
		"kind: Secret\nstringData:\n  anything: VALUE\n", "NAME: VALUE\r\nnext: 1\r\n",
	}
)

// Value returns a secret.
func (s Canaries) Value() string {
	return fmt.Sprintf("%s%dx%x", canaryMark, s.IntN(10), s.IntN(1<<30))
}

// Name returns the name of a credential.
func (s Canaries) Name() string { return canaryNames[s.IntN(len(canaryNames))] }

func (s Canaries) fill(shapes ...string) string {
	return strings.NewReplacer("NAME", s.Name(), "VALUE", s.Value()).Replace(shapes[s.IntN(len(shapes))])
}

// Line returns an argument, an error message or a line of a log.
func (s Canaries) Line() string { return s.fill(lineShapes...) }

// File returns the content of a configuration file.
func (s Canaries) File() string { return s.fill(fileShapes...) + s.Line() + "\n" }

// Objects returns a Deployment, a ConfigMap and a Secret with the given name.
func (s Canaries) Objects(name string) []map[string]any {
	type object = map[string]any
	labels := object{"app": name}
	container := object{
		"name": "app", "image": "example.invalid/app:1", "command": []any{"sh", "-c", s.Line()}, "args": []any{s.Line(), "--" + s.Name(), s.Value()},
		"env":           []any{object{"name": "API_TOKEN", "value": s.Value()}, object{"name": "UPSTREAM", "value": s.Value()}},
		"livenessProbe": object{"httpGet": object{"port": 80, "httpHeaders": []any{object{"name": "X-Tenant", "value": s.Value()}}}},
	}
	shared := s.Value()
	return []object{
		{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": object{"name": name, "annotations": object{"example.com/" + s.Name(): s.Value(), "note": s.Line()}}, "spec": object{
			"replicas": 0, "selector": object{"matchLabels": labels}, "template": object{"metadata": object{"labels": labels}, "spec": object{"containers": []any{container}}},
		}},
		{"apiVersion": "v1", "kind": "ConfigMap", "metadata": object{"name": name}, "data": object{s.Name(): s.Value(), "app.conf": s.File()}},
		{"apiVersion": "v1", "kind": "Secret", "metadata": object{"name": name, "annotations": object{"copy": shared}}, "stringData": object{"anything": shared}},
	}
}
