package convert

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
)

const certsDir = "/etc/containerd/certs.d"

// registries converts containerd's registry configuration into registry blocks, and removes it from
// config. If the blocks can't express a hosts directory, config_path stays in the settings, so
// containerd keeps reading the directory.
func (c *converter) registries(n *node, b *block, config, defaults leaves) {
	table := at(imagesPlugin, "registry")
	inline := config.cut(at(table, "mirrors"))
	directories := config.take(at(table, "config_path"))
	if _, version := runtimeOf(n); directories == "" && len(inline) == 0 && inventory.CompareVersions(version, "2.0.0") >= 0 {
		directories = cmp.Or(defaults.text(at(table, "config_path")), certsDir+":/etc/docker/certs.d")
	}
	converted, cas := &block{}, map[*block][]byte{}
	for dir := range strings.SplitSeq(directories, ":") {
		for _, name := range n.stat(dir).Names {
			if converted.find("registry", name) != nil {
				continue // the first directory wins
			}
			registry := converted.child("registry", name)
			ca, ok := convertHosts(n, path.Join(dir, name), registry)
			if cas[registry] = ca; !ok {
				config[at(table, "config_path")] = directories
				c.note("Registry blocks can't express %s. containerd keeps reading %s, but kinstall does not manage it. Provide it on each new node.", path.Join(dir, name), directories)
			}
		}
	}
	unmanaged := config[at(table, "config_path")] != nil
	if !unmanaged {
		for _, registry := range converted.blocks {
			if ca := cas[registry]; ca != nil {
				registry.set("ca_file", c.save(registry.label+"-ca.pem", ca, false))
			}
			b.blocks = append(b.blocks, registry)
		}
	}
	inline = c.withoutSecrets(n, "runtime.registry", inline)
	for _, key := range sortedKeys(inline) {
		name, field, _ := strings.Cut(key, separator)
		if field == "endpoint" {
			b.child("registry", name).set("mirrors", inline[key])
		} else {
			config[at(table, "mirrors", key)] = inline[key]
		}
	}
	configs := config.cut(at(table, "configs"))
	for _, key := range sortedKeys(configs) {
		name, field, _ := strings.Cut(key, separator)
		user, password := configs.text(at(name, "auth", "username")), configs.text(at(name, "auth", "password"))
		ca, hasCA := []byte(nil), false
		if field == at("tls", "ca_file") {
			ca, hasCA = n.read(configs.text(key))
		}
		if name == "registry-1.docker.io" {
			name = inventory.DockerHub
		}
		switch {
		case !unmanaged && user != "" && password != "" && (field == at("auth", "username") || field == at("auth", "password")):
			b.child("registry", name).set("username", user)
			b.child("registry", name).set("password_file", c.save(name+"-password", []byte(password+"\n"), true))
		case !unmanaged && hasCA:
			b.child("registry", name).set("ca_file", c.save(name+"-ca.pem", ca, false))
		default:
			c.report(n, "runtime.registry:"+dotted(key), "Accept this, and add a registry block with ca_file, or with username and password_file.", "containerd sets %s for the registry %s, and the import can't convert it.", dotted(field), name)
		}
	}
}

// convertHosts converts one directory of certs.d, and returns the registry's CA certificates. It
// reports whether a registry block can express all of the directory.
func convertHosts(n *node, dir string, b *block) (ca []byte, ok bool) {
	content, found := n.read(path.Join(dir, "hosts.toml"))
	if !found { // Docker's layout
		for _, name := range n.stat(dir).Names {
			if path.Ext(name) != ".crt" {
				return nil, false
			}
			certificate, _ := n.read(path.Join(dir, name))
			ca = append(ca, certificate...)
		}
		return ca, !strings.Contains(b.label, "_")
	}
	hosts, ok := parseTOML(content)
	if !ok || strings.Contains(b.label, "_") {
		return nil, false
	}
	servers := []string{"", "https://" + b.label}
	if b.label == inventory.DockerHub {
		servers = append(servers, "https://registry-1.docker.io")
	}
	if !slices.Contains(servers, strings.TrimSuffix(hosts.take("server"), "/")) {
		return nil, false
	}
	if file := hosts.take("ca"); file != "" {
		if ca, ok = n.read(beside(path.Join(dir, "hosts.toml"), file)); !ok {
			return nil, false
		}
	}
	var mirrors []string
	for key := range hosts {
		if keys := strings.Split(key, separator); keys[0] == "host" && len(keys) > 1 && !slices.Contains(mirrors, keys[1]) {
			mirrors = append(mirrors, keys[1])
		}
	}
	// containerd tries the mirrors in the order of the file.
	position := func(mirror string) int {
		return max(strings.Index(string(content), `host."`+mirror+`"`), strings.Index(string(content), `host.'`+mirror+`'`))
	}
	slices.SortFunc(mirrors, func(a, b string) int { return cmp.Or(position(a)-position(b), cmp.Compare(a, b)) })
	for _, mirror := range mirrors {
		options := hosts.cut(at("host", mirror))
		u, err := url.Parse(mirror)
		if err != nil || u.User != nil || u.Host == "" || (strings.Trim(u.Path, "/") != "") != (options.take("override_path") == "true") {
			return nil, false
		}
		// The kubelet never pushes.
		if can := cmp.Or(options.take("capabilities"), "pull resolve"); !strings.Contains(can, "pull") || !strings.Contains(can, "resolve") {
			return nil, false
		}
		if len(options.without(leaves{"skip_verify": false})) > 0 {
			return nil, false
		}
	}
	b.set("mirrors", mirrors)
	return ca, len(hosts) == 0 || fmt.Sprint(hosts) == "map[host:map[]]"
}
