package convert

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	kjson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/internal/redact"
)

// leaves is a configuration document as a flat map from paths to values. Lists and empty objects
// are values.
type leaves map[string]any

// separator joins the keys of a path. Keys can contain dots and slashes.
const separator = "\x1f"

func at(keys ...string) string { return strings.Join(keys, separator) }

func dotted(key string) string { return strings.ReplaceAll(key, separator, ".") }

func flatten(document map[string]any) leaves {
	flat := leaves{}
	for key, value := range document {
		object, ok := value.(map[string]any)
		if !ok || len(object) == 0 {
			flat[key] = value
			continue
		}
		for inner, leaf := range flatten(object) {
			flat[at(key, inner)] = leaf
		}
	}
	return flat
}

// parseLeaves parses YAML or JSON. It returns no error text, because that could quote a secret.
func parseLeaves(content []byte) (leaves, bool) {
	var document map[string]any
	text, err := yaml.YAMLToJSON(content)
	if err != nil || kjson.Unmarshal(text, &document) != nil {
		return leaves{}, false
	}
	return flatten(document), true
}

// zeroLeaves returns the serialization of a configuration type's zero value. kubeadm writes those
// values for fields that are not set.
func zeroLeaves(zero any) leaves {
	text, _ := json.Marshal(zero) // API types always encode
	flat, _ := parseLeaves(text)
	return flat
}

func (l leaves) nested() map[string]any {
	document := map[string]any{}
	for _, key := range sortedKeys(l) {
		keys, object := strings.Split(key, separator), document
		for _, name := range keys[:len(keys)-1] {
			inner, ok := object[name].(map[string]any)
			if !ok {
				inner = map[string]any{}
				object[name] = inner
			}
			object = inner
		}
		value := l[key]
		if _, ok := value.(map[string]any); ok {
			value = map[string]any{} // later keys must not modify l
		}
		object[keys[len(keys)-1]] = value
	}
	return document
}

func (l leaves) text(key string) string {
	if l[key] == nil {
		return ""
	}
	return fmt.Sprint(l[key])
}

// take removes a value and returns it as text.
func (l leaves) take(key string) string {
	defer delete(l, key)
	return l.text(key)
}

// cut removes the values below a path, and returns them relative to that path.
func (l leaves) cut(prefix string) leaves {
	below := leaves{}
	for key, value := range l {
		if rest, ok := strings.CutPrefix(key, prefix+separator); ok {
			below[rest] = value
			delete(l, key)
		}
	}
	delete(l, prefix)
	return below
}

// without returns the values that are set and differ from all given defaults.
func (l leaves) without(defaults ...leaves) leaves {
	rest := maps.Clone(l)
	maps.DeleteFunc(rest, func(key string, value any) bool {
		return value == nil || slices.ContainsFunc(defaults, func(d leaves) bool { return reflect.DeepEqual(d[key], value) })
	})
	return rest
}

// hoist removes the values that all documents share, and returns them.
func hoist(documents []leaves) leaves {
	common := maps.Clone(documents[0])
	for _, other := range documents[1:] {
		maps.DeleteFunc(common, func(key string, value any) bool { return !reflect.DeepEqual(other[key], value) })
	}
	for _, document := range documents {
		for key := range common {
			delete(document, key)
		}
	}
	return common
}

func flagLeaves(flags map[string]string) leaves {
	l := leaves{}
	for name, value := range flags {
		l[name] = value
	}
	return l
}

// parseFlags parses a command line. Its second result names the repeated flags, whose last value
// is in the map, and has "" for each argument that is not a flag.
func parseFlags(command []string) (flags map[string]string, odd []string) {
	flags = map[string]string{}
	for i := 1; i < len(command); i++ {
		if !strings.HasPrefix(command[i], "-") {
			odd = append(odd, "")
			continue
		}
		name, value, hasValue := strings.Cut(strings.TrimLeft(command[i], "-"), "=")
		if !hasValue {
			value = "true"
			if i+1 < len(command) && !strings.HasPrefix(command[i+1], "-") {
				i++
				value = command[i]
			}
		}
		if before, repeated := flags[name]; repeated && before != value {
			if slices.Contains(listFlags, name) {
				value = before + "," + value
			} else {
				odd = append(odd, name)
			}
		}
		flags[name] = value
	}
	return flags, odd
}

// listFlags are the flags for which a repetition is the same as a list with commas.
var listFlags = []string{
	"feature-gates", "runtime-config", "enable-admission-plugins", "disable-admission-plugins", "api-audiences",
	"tls-cipher-suites", "cipher-suites", "oidc-signing-algs", "node-labels", "register-with-taints",
}

func take(flags map[string]string, name string) string {
	defer delete(flags, name)
	return flags[name]
}

// dropDefaults removes the flags that have the given values.
func dropDefaults(flags, defaults map[string]string) {
	maps.DeleteFunc(flags, func(name, value string) bool { fallback, ok := defaults[name]; return ok && value == fallback })
}

func (c *converter) reportOdd(n *node, prefix string, odd []string) {
	for _, name := range odd {
		switch {
		case name == "":
			c.report(n, prefix+".arguments", "Remove the argument, or write it as --NAME=VALUE.", "%s has an argument that is not a flag.", prefix)
		case slices.Contains(essentialFlags, name):
			c.refuse(n, "Keep one value. First replace the credentials that depend on the others.", "%s has several values for --%s.", prefix, name)
		default:
			c.report(n, prefix+".args."+name+":repeated", "Keep one value, or accept that only the last one stays.", "%s has several values for --%s, and args holds one.", prefix, name)
		}
	}
}

// withoutSecrets removes and reports the values that may be credentials.
func (c *converter) withoutSecrets(n *node, prefix string, l leaves) leaves {
	for _, key := range sortedKeys(l) {
		if redact.IsSecret(l.text(key), strings.Split(key, separator)...) {
			c.report(n, prefix+"."+dotted(key), "Accept this, and then add the value to the inventory through a variable.",
				"%s.%s may hold a credential, and the import writes no credentials into the inventory.", prefix, dotted(key))
			delete(l, key)
		}
	}
	return l
}

// systemVariable matches the environment variables that systemd sets, and those with which
// kubeadm's unit builds the kubelet's command line.
var systemVariable = regexp.MustCompile(`^(PATH|LANG|LANGUAGE|LC_.*|TERM|USER|LOGNAME|HOME|SHELL|PWD|SHLVL|_|INVOCATION_ID|JOURNAL_STREAM|NOTIFY_SOCKET|` +
	`(SYSTEMD|LISTEN|WATCHDOG|MEMORY_PRESSURE|CPU_PRESSURE|IO_PRESSURE)_.*|.*_DIRECTORY|container.*|KUBELET_.*_ARGS)$`)

// environment returns the variables that the user has set for a service.
func (p Process) environment() map[string]string {
	variables := map[string]string{}
	for _, entry := range p.Env {
		if name, value, _ := strings.Cut(entry, "="); value != "" && !systemVariable.MatchString(name) {
			variables[name] = value
		}
	}
	return variables
}

func (c *converter) reportEnvironment(n *node, service string, variables map[string]string) {
	for _, name := range sortedKeys(variables) {
		c.report(n, service+".env."+name, "Accept this, and set the variable in a systemd drop-in, for example with a step block.",
			"%s has the environment variable %s, and the inventory has no attribute for it.", service, name)
	}
}
