package component_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/pelletier/go-toml/v2"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	kubeproxyv1 "k8s.io/kube-proxy/config/v1alpha1"
	kubeletv1 "k8s.io/kubelet/config/v1beta1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

// readerOf returns a resource's rendered text and a function that parses the text. The function is
// nil for resources without text.
func readerOf(r resource.Resource) (text string, check func() error) {
	switch r := r.(type) {
	case resource.File:
		if r.Sensitive {
			return r.Path, func() error {
				if parse(r.Path, []byte(r.Content)) != nil {
					return fmt.Errorf("its reader would refuse it") // the parser's error may quote a secret
				}
				return nil
			}
		}
		return r.Path + "\n" + r.Content, func() error { return parse(r.Path, []byte(r.Content)) }
	case resource.StaticPod:
		return r.Path + "\n" + r.Manifest, func() error { return parsePod(r) }
	case resource.Object:
		return string(r.ID()) + "\n" + r.YAML, func() error { return parseObject(r) }
	}
	return "", nil
}

// readBack parses every file and object that the plan renders, and returns each value in them,
// unescaped. A map key is a step ID followed by the value's position. In a structured format such
// as YAML, the position is the key path. In other formats, it is the line number and the word
// number.
func readBack(p *plan.Plan) (map[string]string, error) {
	all := map[string]string{}
	for _, s := range p.Steps {
		_, check := readerOf(s.Resource)
		if check == nil {
			if b, ok := s.Resource.(resource.Block); ok {
				wordsInto(all, string(s.ID()), b.Content)
			}
			continue
		}
		if err := check(); err != nil {
			return nil, fmt.Errorf("%s: %w", s.ID(), err)
		}
		at := string(s.ID())
		var err error
		switch r := s.Resource.(type) {
		case resource.File:
			err = valuesInto(all, at, r.Path, []byte(r.Content))
		case resource.StaticPod:
			values := map[string]string{}
			err = valuesInto(values, at, r.Path, []byte(r.Manifest))
			for place, value := range values {
				if strings.Contains(place, ` "command" `) || strings.Contains(place, ` "env" `) {
					value = undoubled(value, '$', "(")
				}
				all[place] = value
			}
		case resource.Object:
			err = valuesInto(all, at, ".json", r.Manifest)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.ID(), err)
		}
	}
	return all, nil
}

func valuesInto(all map[string]string, at, path string, content []byte) error {
	var document any
	switch {
	case strings.HasSuffix(path, ".yaml"), strings.HasSuffix(path, ".json"), strings.HasSuffix(path, ".conflist"),
		strings.HasSuffix(path, ".conf") && bytes.Contains(content, []byte("\nkind: Config\n")):
		if err := yaml.Unmarshal(content, &document); err != nil {
			return err
		}
		leavesInto(all, at, document)
	case strings.HasSuffix(path, ".toml"):
		if err := toml.Unmarshal(content, &document); err != nil {
			return err
		}
		leavesInto(all, at, document)
	case strings.HasSuffix(path, ".service"):
		// Undo the escapes of systemd.service(5). A backslash at the end of a line continues the
		// line.
		text := strings.ReplaceAll(string(content), "\\\n", " ")
		wordsInto(all, at, undoubled(undoubled(text, '%', ""), '$', ""))
	case strings.HasPrefix(path, "/etc/sysctl.d/"):
		for line := range strings.Lines(string(content)) {
			if key, value, ok := strings.Cut(strings.TrimSuffix(line, "\n"), " = "); ok {
				all[at+" "+key] = value
			}
		}
	case strings.HasSuffix(path, ".sh"):
		for i, word := range shellWords(string(content)) {
			all[fmt.Sprintf("%s word %d", at, i)] = word
		}
	default:
		wordsInto(all, at, string(content))
	}
	return nil
}

// shellWords splits a script into words as a shell does, without comments and without expansion.
func shellWords(script string) []string {
	var words []string
	var word strings.Builder
	var quote rune // the currently open quote
	comment, escaped := false, false
	for _, r := range script + "\n" {
		switch {
		case comment:
			comment = r != '\n'
		case escaped:
			word.WriteRune(r)
			escaped = false
		case r == '\\' && quote != '\'':
			escaped = true
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			quote = r
		case r == '#' && word.Len() == 0:
			comment = true
		case unicode.IsSpace(r):
			if word.Len() > 0 {
				words = append(words, word.String())
				word.Reset()
			}
		default:
			word.WriteRune(r)
		}
	}
	return words
}

// The function `undoubled` undoes an escape that doubles a character, such as %% in a systemd unit.
// The parameter `sign` is that character.
//
// The real parser may expand the character if it is not doubled. The result then has "(replaced)"
// in its place. This happens if the next character is listed in `before`, or if `before` is "".
func undoubled(s string, sign byte, before string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != sign {
			b.WriteByte(s[i])
			continue
		}
		switch {
		case i+1 < len(s) && s[i+1] == sign:
			b.WriteByte(sign)
			i++
		case before == "" || i+1 < len(s) && strings.IndexByte(before, s[i+1]) >= 0:
			b.WriteString("(replaced)")
		default:
			b.WriteByte(sign)
		}
	}
	return b.String()
}

// leavesInto adds every scalar value of a decoded document to the map, with the value's key path as
// the map key.
func leavesInto(all map[string]string, at string, node any) {
	switch n := node.(type) {
	case map[string]any:
		for key, value := range n {
			leavesInto(all, at+" "+strconv.Quote(key), value)
		}
	case []any:
		for i, value := range n {
			leavesInto(all, at+" "+strconv.Itoa(i), value)
		}
	default:
		all[at] = fmt.Sprint(n)
	}
}

// wordsInto splits lines into words as a shell and systemd do. Spaces inside double quotes don't
// end a word. Inside double quotes, a backslash escapes the next character.
func wordsInto(all map[string]string, at, text string) {
	for number, line := range strings.Split(text, "\n") {
		word, quoted, index, any := "", byte(0), 0, false
		end := func() {
			if any {
				all[fmt.Sprintf("%s line %d word %d", at, number, index)] = word
				index++
			}
			word, any = "", false
		}
		for i := 0; i < len(line); i++ {
			switch b := line[i]; {
			case b == '\\' && quoted == '"' && i+1 < len(line):
				i++
				word += string(line[i])
			case quoted != 0 && b == quoted:
				quoted = 0
			case quoted == 0 && b == '"':
				quoted, any = b, true
			case quoted == 0 && (b == ' ' || b == '\t'):
				end()
			default:
				word += string([]byte{b})
				any = true
			}
		}
		end()
	}
}

// The function `strict` checks that the content is exactly one YAML document of type T, without
// unknown or repeated keys.
func strict[T any](content []byte) error {
	var into T
	if err := oneDocument(content); err != nil {
		return err
	}
	return yaml.UnmarshalStrict(content, &into)
}

// oneDocument rejects a second document, which yaml.Unmarshal would ignore.
func oneDocument(content []byte) error {
	for line := range bytes.Lines(content) {
		if bytes.HasPrefix(line, []byte("---")) || bytes.HasPrefix(line, []byte("...")) {
			return fmt.Errorf("a second YAML document")
		}
	}
	return nil
}

// parseKubeconfig reads a kubeconfig that names its credentials by path.
func parseKubeconfig(content []byte) error {
	type named[T any] struct {
		Name    string `json:"name"`
		Cluster T      `json:"cluster"`
		Context T      `json:"context"`
		User    T      `json:"user"`
	}
	return strict[struct {
		APIVersion     string                     `json:"apiVersion"`
		Kind           string                     `json:"kind"`
		Clusters       []named[map[string]string] `json:"clusters"`
		Contexts       []named[map[string]string] `json:"contexts"`
		Users          []named[map[string]string] `json:"users"`
		CurrentContext string                     `json:"current-context"`
	}](content)
}

// parse validates a file. The file's path determines the parser.
func parse(path string, content []byte) error {
	if !bytes.HasSuffix(content, []byte("\n")) || bytes.Contains(content, []byte("<no value>")) {
		return fmt.Errorf("not rendered as meant:\n%s", content)
	}
	switch {
	case path == layout.KubeletConfig:
		return strict[kubeletv1.KubeletConfiguration](content)
	case path == layout.BirdConfig:
		return parseBird(content)
	case path == layout.RoutesFile:
		return lines(content, `^(#.*|[0-9a-f.:]+/[0-9]+ via [0-9a-f.:]+)$`)
	case path == layout.SwitchFlows:
		const network = `[0-9.]+/[0-9]+`
		return lines(content, `^priority=(200,in_port=tunnel0,(ip,nw_dst|arp,arp_tpa)=`+network+` actions=output:pods0`+
			`|100,in_port=pods0,(ip,nw_dst|arp,arp_tpa)=`+network+` actions=set_field:[0-9.]+->tun_dst,output:tunnel0)$`)
	case strings.HasPrefix(path, "/etc/modprobe.d/"):
		return lines(content, `^install [a-z]+ /bin/true$`)
	case path == layout.FlannelConfig:
		var config struct {
			Network, SubnetMin         string
			SubnetLen                  int
			EnableIPv6                 bool
			IPv6Network, IPv6SubnetMin string
			IPv6SubnetLen              int
			Backend                    struct {
				Type string
				MTU  int
			}
		}
		decoder := json.NewDecoder(bytes.NewReader(content))
		decoder.DisallowUnknownFields()
		return decoder.Decode(&config)
	case strings.HasPrefix(path, layout.ComponentFilesDirectory+"/"):
		return nil // the user supplies this file, so there is no format to check
	case strings.HasPrefix(path, layout.APIServerDirectory+"/"):
		return parsePolicy(path, content)
	case path == "/var/lib/kube-proxy/config.yaml":
		return strict[kubeproxyv1.KubeProxyConfiguration](content)
	case path == layout.KeepalivedConfig:
		return parseKeepalived(content)
	case strings.HasSuffix(path, "/"+plan.KeepalivedUnit+".d/kinstall.conf"):
		return lines(content, `^(\[Service\]|ExecStartPre=/usr/bin/env /[a-z/.]+ interface)$`)
	case strings.HasPrefix(path, "/etc/nginx/"):
		return parseNginx(content)
	case strings.HasPrefix(path, "/etc/haproxy/"):
		return parseHAProxy(content)
	case strings.HasSuffix(path, ".service.d/kinstall.conf"):
		return lines(content, `^(\[Service\]|Exec(Start|Reload)=(/[^"\\%]+)?)$`)
	case path == resource.SwapDropIn:
		return lines(content, `^(\[Unit\]|ConditionPathExists=!/)$`)
	case strings.HasPrefix(path, "/etc/modules-load.d/"):
		return lines(content, `^[a-z0-9_]+$`)
	case strings.HasPrefix(path, "/etc/sysctl.d/"):
		return lines(content, `^[a-z0-9_./-]+ = .+$`)
	case strings.HasSuffix(path, ".env"):
		return lines(content, `^[A-Za-z_]\w*="([^"\\]|\\.)*"$`)
	case strings.HasSuffix(path, "kinstall-proxy.conf"), strings.HasSuffix(path, "/"+plan.DirectDropIn):
		return lines(content, `^(\[Service\]|Environment="[A-Z_]+=[^"\\%]+"|UnsetEnvironment=[A-Za-z_ ]+)$`)
	case strings.HasSuffix(path, "/"+plan.OOMDropIn):
		return lines(content, `^(\[Service\]|OOMScoreAdjust=-[0-9]{3})$`)
	case strings.HasSuffix(path, "/"+plan.EtcdGuardDropIn):
		return lines(content, `^(\[Service\]|ExecStart(Pre|Post)=-?\+/[a-z/ -]+ "[a-z/.-]+")$`)
	case strings.HasSuffix(path, "/ca.crt"):
		return nil // the user supplies this file, so there is no format to check
	case path == layout.DockerConfig, strings.HasSuffix(path, "/config.json"):
		var into map[string]any
		return json.Unmarshal(content, &into)
	case strings.HasSuffix(path, "/hosts.toml"):
		var into struct {
			Server string                    `toml:"server"`
			CA     string                    `toml:"ca"`
			Header map[string]string         `toml:"header"`
			Host   map[string]map[string]any `toml:"host"`
		}
		return toml.NewDecoder(bytes.NewReader(content)).DisallowUnknownFields().Decode(&into)
	case strings.HasPrefix(path, layout.RenewalDirectory):
		return lines(content, `^[\w./-]+ [\w.-]+ [a-z-]+ (/O=[\w:]+)?/CN=[\w:.-]+ [a-zA-Z,]+ (-|(,?(DNS|IP):[\w*.:-]+)+)$`)
	case path == layout.NamesFile:
		return lines(content, `^[0-9a-f.:]+ [^ ]+$`)
	case strings.HasPrefix(path, "/etc/systemd/network"), strings.HasPrefix(path, "/etc/systemd/logind"), strings.HasPrefix(path, "/etc/NetworkManager/"), strings.HasSuffix(path, ".timer"), strings.HasSuffix(path, ".socket"):
		return lines(content, `^(\[[A-Za-z]+\]|[A-Za-z-]+\+?=.+|)$`)
	case strings.HasSuffix(path, ".conf"):
		return parseKubeconfig(content)
	case strings.HasSuffix(path, ".toml"):
		var config struct {
			Version int
			Plugins map[string]any
		}
		if err := toml.Unmarshal(content, &config); err != nil {
			return err
		}
		if config.Version != 3 || config.Plugins["io.containerd.cri.v1.runtime"] == nil {
			return fmt.Errorf("not a configuration of containerd: %+v", config)
		}
		return nil
	case strings.HasSuffix(path, ".conflist"):
		var list struct {
			CNIVersion string
			Plugins    []struct{ Type string }
		}
		return json.Unmarshal(content, &list)
	case strings.HasSuffix(path, ".service"):
		return parseUnit(content)
	case strings.HasSuffix(path, ".sh"):
		return nil // no parser is needed, because these scripts contain only constant text and individually quoted words
	}
	return fmt.Errorf("nobody reads this format back")
}

// parsePolicy validates one of an API server's policy files.
func parsePolicy(path string, content []byte) error {
	switch {
	case path == layout.AuditPolicyFile:
		return firstProblem(component.AuditProblems(content))
	case path == layout.AuditWebhookFile, isWebhookFile(path):
		return firstProblem(component.WebhookProblems(content))
	case path == layout.AuthenticationFile:
		return strict[apiserverv1.AuthenticationConfiguration](content)
	case path == layout.AuthorizationFile:
		return strict[apiserverv1.AuthorizationConfiguration](content)
	case path == layout.TokenFile:
		return firstProblem(component.TokenProblems(content))
	case path == layout.AbacFile:
		return firstProblem(component.AbacProblems(content))
	case path == layout.AdmissionFile:
		return strict[apiserverv1.AdmissionConfiguration](content)
	}
	return fmt.Errorf("nobody reads this format back")
}

// firstProblem returns the first problem as an error, or nil.
func firstProblem(all []component.FileProblem) error {
	if len(all) == 0 {
		return nil
	}
	return fmt.Errorf("%s", all[0].Text)
}

// The function `lines` checks that every line except comments matches a pattern.
func lines(content []byte, form string) error {
	expression := regexp.MustCompile(form)
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSuffix(line, "\n")
		if !strings.HasPrefix(line, "#") && !expression.MatchString(line) {
			return fmt.Errorf("line %q", line)
		}
	}
	return nil
}

// parseUnit validates a systemd unit according to systemd.syntax(7).
func parseUnit(content []byte) error {
	sections := map[string]map[string]bool{
		"Unit": {"Description": true, "Documentation": true, "After": true, "Wants": true, "Before": true, "StartLimitIntervalSec": true, "Requires": true, "PartOf": true},
		"Service": {"Type": true, "ExecStart": true, "ExecStartPre": true, "ExecStopPost": true, "Environment": true, "ExecReload": true, "RuntimeDirectory": true, "Delegate": true, "KillMode": true, "Restart": true, "RestartSec": true, "TasksMax": true, "TimeoutStartSec": true, "TimeoutStopSec": true, "Nice": true, "IOSchedulingClass": true, "EnvironmentFile": true, "NoNewPrivileges": true, "ProtectSystem": true, "RemainAfterExit": true, "SuccessExitStatus": true,
			"User": true, "Group": true, "LoadCredential": true, "SyslogIdentifier": true, "SyslogLevel": true, "LogLevelMax": true, "OOMScoreAdjust": true},
		"Install": {"WantedBy": true},
	}
	section := ""
	starts := 0
	for line := range strings.Lines(strings.ReplaceAll(string(content), "\\\n", " ")) {
		line = strings.TrimSuffix(line, "\n")
		if line == "" || line[0] == '#' {
			continue
		}
		if strings.HasPrefix(line, "[") {
			section = strings.Trim(line, "[]")
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok || value == "" || !sections[section][key] {
			return fmt.Errorf("section %q, line %q", section, line)
		}
		if key == "ExecStart" {
			starts++
			if !strings.HasPrefix(value, "/") {
				return fmt.Errorf("not an absolute path: %q", line)
			}
		}
	}
	if starts != 1 {
		return fmt.Errorf("%d lines ExecStart", starts)
	}
	return nil
}

// parseNginx checks that directives end with a semicolon and that all blocks are closed.
func parseNginx(content []byte) error {
	depth := 0
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case strings.HasSuffix(line, "{"):
			depth++
		case line == "}":
			depth--
		case !strings.HasSuffix(line, ";") || strings.ContainsAny(strings.TrimSuffix(line, ";"), ";{}$"):
			return fmt.Errorf("line %q", line)
		}
		if depth < 0 {
			return fmt.Errorf("a block too many is closed")
		}
	}
	if depth != 0 {
		return fmt.Errorf("%d blocks stay open", depth)
	}
	return nil
}

// parseHAProxy checks that every line is in a known section and starts with a keyword. It rejects
// stray quotes, backslashes, variables and trailing comments, which HAProxy would interpret.
func parseHAProxy(content []byte) error {
	section := regexp.MustCompile(`^(global|defaults kinstall(-checks)?|(frontend|backend) (kinstall|listen)-[a-z0-9.-]+ from kinstall(-checks)?)$`)
	statement := regexp.MustCompile(`^    [a-z][a-z_-]*( [\w./:@+*\[\](){},!|%-]+| "[\w./ %-]+(\\r\\n)*")*$`)
	open := false
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSuffix(line, "\n")
		switch {
		case strings.TrimSpace(line) == "" || strings.TrimSpace(line)[0] == '#':
		case section.MatchString(line):
			open = true
		case !open || !statement.MatchString(line):
			return fmt.Errorf("line %q", line)
		}
	}
	return nil
}

// parseKeepalived checks that all blocks are closed, and that each line is a keyword followed by
// plain words or by one quoted command.
func parseKeepalived(content []byte) error {
	form := regexp.MustCompile(`^([a-z_]+( [A-Za-z0-9_./:-]+)*( "[A-Za-z0-9_./ -]+")?( \{)?|[0-9a-f.:]+|\})$`)
	depth := 0
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case !form.MatchString(line):
			return fmt.Errorf("line %q", line)
		case line == "}":
			depth--
		case strings.HasSuffix(line, "{"):
			depth++
		}
		if depth < 0 {
			return fmt.Errorf("a block too many is closed")
		}
	}
	if depth != 0 {
		return fmt.Errorf("%d blocks stay open", depth)
	}
	return nil
}

// parseBird checks that statements end with a semicolon and that all blocks are closed.
func parseBird(content []byte) error {
	depth := 0
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case strings.HasSuffix(line, "{"):
			depth++
		case line == "}" || line == "};":
			depth--
			if (depth == 0) != (line == "}") {
				return fmt.Errorf("a block ends with %q at depth %d", line, depth)
			}
		case !strings.HasSuffix(line, ";"):
			return fmt.Errorf("line %q", line)
		}
	}
	if depth != 0 {
		return fmt.Errorf("%d blocks stay open", depth)
	}
	return nil
}

func parsePod(r resource.StaticPod) error {
	if strings.Count(r.Manifest, resource.Placeholder) != 1 {
		return fmt.Errorf("the placeholder must stand there once:\n%s", r.Manifest)
	}
	var pod corev1.Pod
	if err := oneDocument([]byte(r.Manifest)); err != nil {
		return err
	}
	if err := yaml.UnmarshalStrict([]byte(r.Manifest), &pod); err != nil {
		return err
	}
	if pod.Name != r.Name || !pod.Spec.HostNetwork || pod.Spec.PriorityClassName != "system-node-critical" || len(pod.Spec.Containers) != 1 {
		return fmt.Errorf("not the pod that was meant")
	}
	// Every file that a flag names must be mounted.
	container := pod.Spec.Containers[0]
	for _, word := range container.Command {
		_, value, _ := strings.Cut(word, "=")
		if strings.HasPrefix(value, "/etc/kubernetes/") && !slices.ContainsFunc(container.VolumeMounts, func(m corev1.VolumeMount) bool {
			return m.MountPath == value || strings.HasPrefix(value, m.MountPath+"/")
		}) {
			return fmt.Errorf("%s is not mounted", value)
		}
	}
	var names []string
	for _, v := range pod.Spec.Volumes {
		if len(v.Name) > 63 || slices.Contains(names, v.Name) {
			return fmt.Errorf("volume name %q", v.Name)
		}
		names = append(names, v.Name)
	}
	return nil
}

// parseConfigMap validates a ConfigMap. If the ConfigMap contains a Corefile, that file is
// validated too.
func parseConfigMap(manifest []byte) error {
	var m corev1.ConfigMap
	if err := yaml.UnmarshalStrict(manifest, &m); err != nil {
		return err
	}
	if text, ok := m.Data["Corefile"]; ok {
		if _, err := parseCorefile(text); err != nil {
			return fmt.Errorf("the Corefile: %w", err)
		}
	}
	return nil
}

func parseObject(r resource.Object) error {
	switch r.Kind {
	case "ServiceAccount":
		return strict[corev1.ServiceAccount](r.Manifest)
	case "ConfigMap":
		return parseConfigMap(r.Manifest)
	case "Service":
		return strict[corev1.Service](r.Manifest)
	case "DaemonSet":
		return strict[appsv1.DaemonSet](r.Manifest)
	case "Deployment":
		return strict[appsv1.Deployment](r.Manifest)
	case "ClusterRole":
		return strict[rbacv1.ClusterRole](r.Manifest)
	case "ClusterRoleBinding":
		return strict[rbacv1.ClusterRoleBinding](r.Manifest)
	}
	return fmt.Errorf("nobody reads a %s back", r.Kind)
}
