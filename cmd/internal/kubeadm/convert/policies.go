package convert

import (
	"cmp"
	"encoding/base64"
	"path"
	"slices"
	"strconv"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/inventory"
)

// copyFile moves the file that a flag names into the inventory's files. It returns the local path,
// or "" if the flag is not set.
func (k *component) copyFile(flag string, secret bool) string {
	return k.copyPath(take(k.args, flag), secret)
}

func (k *component) copyPath(name string, secret bool) string {
	if name == "" {
		return ""
	}
	content, ok := k.read(name)
	if !ok {
		return ""
	}
	return k.save(name, k.embedded(name, content), secret)
}

// beside resolves a path that is relative to a file.
func beside(file, name string) string {
	if path.IsAbs(name) {
		return name
	}
	return path.Join(path.Dir(file), name)
}

func objects(list any) []map[string]any {
	var all []map[string]any
	elements, _ := list.([]any)
	for _, element := range elements {
		if object, ok := element.(map[string]any); ok {
			all = append(all, object)
		}
	}
	return all
}

// embedded returns a kubeconfig with the files that it refers to embedded. It returns any other
// content unchanged.
func (k *component) embedded(file string, content []byte) []byte {
	var config map[string]any
	if yaml.Unmarshal(content, &config) != nil || config["clusters"] == nil {
		return content
	}
	changed := false
	for _, list := range []string{"cluster", "user"} {
		for _, named := range objects(config[list+"s"]) {
			entry, _ := named[list].(map[string]any)
			for _, field := range []string{"certificate-authority", "client-certificate", "client-key", "tokenFile"} {
				name, _ := entry[field].(string)
				if name == "" {
					continue
				}
				data, _ := k.read(beside(file, name))
				delete(entry, field)
				if changed = true; field == "tokenFile" {
					entry["token"] = strings.TrimSpace(string(data))
				} else {
					entry[field+"-data"] = base64.StdEncoding.EncodeToString(data)
				}
			}
		}
	}
	if changed {
		content, _ = yaml.Marshal(config) // parsed YAML always encodes
	}
	return content
}

// audit converts a log in a dedicated directory into the audit block. Any other audit configuration
// stays in args, with its files and mounts.
func (k *component) audit() {
	m, log := k.pod.resolve(k.args["audit-log-path"])
	if m == nil || m.hostPath == log || !strings.HasPrefix(path.Dir(log), "/var/log/") || k.args["audit-policy-file"] == "" {
		return
	}
	delete(k.args, "audit-log-path")
	k.logMount = m
	b := k.root.child("audit", "")
	b.set("policy_file", k.copyFile("audit-policy-file", false))
	b.set("webhook_file", k.copyFile("audit-webhook-config-file", true))
	b.setUnless("log_path", log, "/var/log/kubernetes/audit/audit.log")
	for _, limit := range []struct {
		flag, attribute, upstream string
		fallback                  int
	}{{"audit-log-maxage", "max_age", "366", 30}, {"audit-log-maxbackup", "max_backups", "100", 10}, {"audit-log-maxsize", "max_size", "100", 100}} {
		if inventory.CompareVersions(inventory.MinorOf(k.version), "1.36") < 0 && limit.attribute != "max_size" {
			limit.upstream = "0"
		}
		value := cmp.Or(take(k.args, limit.flag), limit.upstream)
		if n, err := strconv.Atoi(value); err != nil || n < 1 || n > 1000 {
			k.args[limit.flag] = value // the attributes can't express "no limit"
		} else if n != limit.fallback {
			b.set(limit.attribute, n)
		}
	}
}

// authentication leaves the oidc flags in args, because an oidc block has other default prefixes
// and would rename users.
func (k *component) authentication() {
	b := k.root.child("authentication", "")
	b.set("config_file", k.copyFile("authentication-config", false))
	if tokens := k.copyFile("token-auth-file", true); tokens != "" {
		b.set("token_file", tokens)
		b.set("allow_static_tokens", true)
	}
}

type authorizer struct {
	Type, Name string
	Webhook    struct {
		Timeout, AuthorizedTTL, UnauthorizedTTL, FailurePolicy, SubjectAccessReviewVersion string
		CacheAuthorizedRequests, CacheUnauthorizedRequests                                 *bool
		ConnectionInfo                                                                     struct{ Type, KubeConfigFile string }
		MatchConditions                                                                    []struct{ Expression string }
	}
}

// authorizers returns the authorizers from the configuration file or from the flags.
func (k *component) authorizers() []authorizer {
	var config struct{ Authorizers []authorizer }
	if file := take(k.args, "authorization-config"); file != "" {
		if content, ok := k.read(file); ok && yaml.Unmarshal(content, &config) != nil {
			k.refuse(k.node, "Repair the file.", "%s is not an AuthorizationConfiguration.", file)
		}
		return config.Authorizers
	}
	for _, mode := range strings.Split(cmp.Or(take(k.args, "authorization-mode"), "AlwaysAllow"), ",") {
		a := authorizer{Type: mode, Name: "default"}
		if w := &a.Webhook; mode == "Webhook" {
			w.Timeout, w.FailurePolicy = "30s", "NoOpinion"
			w.ConnectionInfo.KubeConfigFile = take(k.args, "authorization-webhook-config-file")
			w.SubjectAccessReviewVersion = cmp.Or(take(k.args, "authorization-webhook-version"), "v1beta1")
			w.AuthorizedTTL, w.UnauthorizedTTL = take(k.args, "authorization-webhook-cache-authorized-ttl"), take(k.args, "authorization-webhook-cache-unauthorized-ttl")
		}
		config.Authorizers = append(config.Authorizers, a)
	}
	return config.Authorizers
}

func (k *component) authorization() {
	b := k.root.child("authorization", "")
	var seen []string
	for _, a := range k.authorizers() {
		switch w := a.Webhook; a.Type {
		case "Node", "RBAC":
		case "ABAC":
			b.set("abac_policy_file", k.copyFile("authorization-policy-file", false))
			b.set("allow_abac", true)
		case "Webhook":
			id := "authorization.webhook:" + a.Name
			if w.ConnectionInfo.KubeConfigFile == "" {
				k.report(k.node, id, "Give the webhook a kubeconfig file.", "The authorization webhook %q has no kubeconfig file, which the inventory requires.", a.Name)
				continue
			}
			if w.SubjectAccessReviewVersion != "v1" {
				k.report(k.node, id+":version", "Accept this if the webhook also understands v1.", "The authorization webhook %q receives SubjectAccessReview %s, and kinstall sends v1.", a.Name, w.SubjectAccessReviewVersion)
			}
			if slices.ContainsFunc([]*bool{w.CacheAuthorizedRequests, w.CacheUnauthorizedRequests}, func(on *bool) bool { return on != nil && !*on }) {
				k.report(k.node, id+":cache", "Accept this, and set short TTLs in the webhook block.", "The authorization webhook %q has its cache turned off, and the inventory has no attribute for that.", a.Name)
			}
			hook := b.child("webhook", a.Name)
			hook.set("kubeconfig_file", k.copyPath(w.ConnectionInfo.KubeConfigFile, true))
			if !slices.Contains(seen, "RBAC") {
				hook.set("before_rbac", true)
				k.report(k.node, id+":order", "Accept this if the webhook need not deny their requests.",
					"The authorization webhook %q runs before RBAC. kinstall skips such a webhook for nodes, system:masters, the control plane and service accounts in kube-system.", a.Name)
			}
			hook.set("failure_policy", w.FailurePolicy)
			hook.setUnless("timeout", w.Timeout, "3s")
			hook.setUnless("authorized_ttl", w.AuthorizedTTL, "5m")
			hook.setUnless("unauthorized_ttl", w.UnauthorizedTTL, "30s")
			var conditions []string
			for _, condition := range w.MatchConditions {
				conditions = append(conditions, condition.Expression)
			}
			hook.set("match_conditions", conditions)
		default:
			k.report(k.node, "authorization.mode:"+a.Type, "Create RBAC rules for all clients, then accept this.", "The authorization mode %s is not supported.", a.Type)
		}
		seen = append(seen, a.Type)
	}
}

func (k *component) admission() {
	b := k.root.child("admission", "")
	plugins := func(flag string) []string {
		var names []string
		for _, name := range strings.Split(take(k.args, flag), ",") {
			if name = strings.TrimSpace(name); name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		return names
	}
	enabled := plugins("enable-admission-plugins")
	if !slices.Contains(enabled, "NodeRestriction") {
		k.note("The takeover enables the admission plugin NodeRestriction, which limits each kubelet to its own node and pods.")
	}
	if enabled = slices.DeleteFunc(enabled, func(name string) bool { return name == "NodeRestriction" }); len(enabled) > 0 {
		b.set("enable", enabled)
	}
	b.set("disable", plugins("disable-admission-plugins"))
	file := take(k.args, "admission-control-config-file")
	if file == "" {
		return
	}
	content, ok := k.read(file)
	var config map[string]any
	if !ok || yaml.Unmarshal(content, &config) != nil {
		b.set("config_file", k.copyPath(file, false)) // the validation reports the error
		return
	}
	var moves []string // pairs of old and new paths
	for _, plugin := range objects(config["plugins"]) {
		if name, _ := plugin["path"].(string); name != "" && plugin["configuration"] == nil {
			var inner map[string]any
			if data, _ := k.read(beside(file, name)); yaml.Unmarshal(data, &inner) == nil {
				delete(plugin, "path")
				plugin["configuration"] = inner
			}
		}
		// Webhook plugins name a kubeconfig, which the pod needs too.
		inner, _ := plugin["configuration"].(map[string]any)
		for key, value := range flatten(inner) {
			if name, _ := value.(string); name != "" && strings.HasSuffix(key, "kubeConfigFile") {
				moves = append(moves, name+"\n", k.keepFile(name)+"\n")
			}
		}
		content, _ = yaml.Marshal(config) // parsed YAML always encodes
	}
	b.set("config_file", k.save(file, []byte(strings.NewReplacer(moves...).Replace(string(content))), false))
}

// keepFile makes sure that the pod still has a file after the takeover, and returns its path.
func (k *component) keepFile(name string) string {
	if m, _ := k.pod.resolve(name); m == nil || reserved(m.path) {
		source := k.copyPath(name, true)
		if reserved(name) {
			name = extraDir + "/" + path.Base(source)
		}
		file := k.root.child(k.prefix, "").child("file", name)
		file.set("source", source)
		file.set("sensitive", true)
	}
	return name
}
