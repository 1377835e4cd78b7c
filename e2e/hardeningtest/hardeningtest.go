// Package hardeningtest checks a host's observed or rendered configuration against the rules of
// plan/hardening.
package hardeningtest

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/hardening"
)

// Seen holds a host's configuration, which is the input for checking the hardening rules.
// It has the same data that kube-bench reads from `ps`, `stat` and the kubelet's configuration.
type Seen struct {
	// Flags holds the flags of each running component, without dashes. For etcd it also includes
	// environment variables, under their flag names.
	Flags map[string]map[string]string
	// Users holds the user of each running component.
	Users map[string]string
	// Files maps paths to their metadata, and includes everything under /etc/kubernetes. Missing
	// files have no entry.
	Files map[string]File
	// Kubelet and Proxy are the parsed configuration files of the kubelet and kube-proxy. Each is
	// nil if the host does not have the file.
	Kubelet, Proxy map[string]any
	// Anonymous is the "anonymous" section of the API server's AuthenticationConfiguration. It is
	// nil if there is no such section.
	Anonymous map[string]any
	// Authorizers lists the authorizer types in the API server's AuthorizationConfiguration, in
	// order. It is nil if there is no such configuration.
	Authorizers []string
}

// File is the mode and owner of a file.
type File struct {
	Mode  uint32 // permission bits
	Owner string // USER:GROUP
}

// Check returns the host's first violation of the rule, or "" if there is none.
func Check(rule hardening.Rule, seen Seen) string {
	for _, test := range rule.Tests {
		if problem := CheckTest(test, seen); problem != "" {
			return problem
		}
	}
	return ""
}

// CheckTest is Check for a single test of a rule. A test passes if the host does not have the
// component or file.
func CheckTest(test any, seen Seen) string {
	compare := func(is hardening.Is, value string, set bool) string {
		if holds(is, value, set) {
			return ""
		}
		found := "none"
		if set {
			found = "`" + value + "`"
		}
		return fmt.Sprintf("%s: found %s, expected %s", Where(test), found, Demand(is))
	}
	server, serves := seen.Flags[hardening.APIServer]
	switch test := test.(type) {
	case hardening.Flag:
		if flags, runs := seen.Flags[test.Program]; runs {
			value, set := flags[test.Name]
			return compare(test.Is, value, set)
		}
	case hardening.Setting:
		document := seen.Kubelet
		if test.Proxy {
			document = seen.Proxy
		}
		if document != nil {
			value, set := lookUp(document, test.Path)
			return compare(test.Is, value, set)
		}
	case hardening.Files:
		return checkFiles(test, seen.Files)
	case hardening.Absent:
		if _, there := seen.Files[test.Path]; there {
			return test.Path + " exists on the host"
		}
	case hardening.User:
		if found, runs := seen.Users[test.Program]; runs && found != test.Name {
			return fmt.Sprintf("%s runs as %s, expected %s", test.Program, found, test.Name)
		}
	case hardening.Authorizers:
		modes, set := server["authorization-mode"]
		if server["authorization-config"] != "" {
			modes, set = strings.Join(seen.Authorizers, ","), true
		}
		if serves {
			return compare(test.Is, modes, set)
		}
	case hardening.AnonymousPaths:
		if serves {
			return checkAnonymous(server, seen.Anonymous)
		}
	default:
		panic(fmt.Sprintf("no check is implemented for %T", test))
	}
	return ""
}

func lookUp(document map[string]any, path []string) (text string, set bool) {
	var at any = document
	for _, step := range path {
		m, ok := at.(map[string]any)
		if !ok {
			return "", false
		}
		if at, ok = m[step]; !ok {
			return "", false
		}
	}
	list, ok := at.([]any)
	if !ok {
		return fmt.Sprint(at), true
	}
	var items []string
	for _, item := range list {
		items = append(items, fmt.Sprint(item))
	}
	return strings.Join(items, ","), true
}

func checkFiles(test hardening.Files, files map[string]File) string {
	for _, file := range slices.Sorted(maps.Keys(files)) {
		if !test.Means(file) {
			continue
		}
		found := files[file]
		if test.Mode != 0 && found.Mode&^test.Mode != 0 {
			return fmt.Sprintf("%s: found mode %04o, expected %04o or less", file, found.Mode, test.Mode)
		}
		if test.Owner != "" && found.Owner != test.Owner {
			return fmt.Sprintf("%s: found owner %s, expected %s", file, found.Owner, test.Owner)
		}
	}
	return ""
}

func checkAnonymous(flags map[string]string, anonymous map[string]any) string {
	if on, err := strconv.ParseBool(flags["anonymous-auth"]); err == nil && !on {
		return ""
	}
	conditions, ok := anonymous["conditions"].([]any)
	if enabled, said := anonymous["enabled"]; said && enabled == false {
		return ""
	}
	if !ok || len(conditions) == 0 || flags["authentication-config"] == "" {
		return "requests without credentials are authenticated as system:anonymous on every path"
	}
	for _, c := range conditions {
		condition, _ := c.(map[string]any)
		if at := fmt.Sprint(condition["path"]); !slices.Contains(hardening.HealthPaths(), at) {
			return "requests without credentials are let through to " + at
		}
	}
	return ""
}

// Where returns a short description of the setting that a test checks.
func Where(test any) string {
	switch test := test.(type) {
	case hardening.Flag:
		return fmt.Sprintf("`--%s` of %s", test.Name, test.Program)
	case hardening.Setting:
		program := "the kubelet"
		if test.Proxy {
			program = "kube-proxy"
		}
		return fmt.Sprintf("`%s` of %s", strings.Join(test.Path, "."), program)
	case hardening.Files:
		var what []string
		if test.Mode != 0 {
			what = append(what, fmt.Sprintf("mode %04o", test.Mode))
		}
		if test.Owner != "" {
			what = append(what, "owner "+test.Owner)
		}
		return strings.Join(what, ", ") + " of `" + strings.Join(test.Paths, "`, `") + "`"
	case hardening.Absent:
		return "no `" + test.Path + "` on hosts"
	case hardening.User:
		return fmt.Sprintf("%s runs as `%s`", test.Program, test.Name)
	case hardening.Authorizers:
		return "`--authorization-mode` of kube-apiserver, or the authorizers of its AuthorizationConfiguration"
	case hardening.AnonymousPaths:
		return "`anonymous` of the API server's AuthenticationConfiguration"
	}
	panic(fmt.Sprintf("no description is implemented for %T", test))
}

func holds(is hardening.Is, value string, set bool) bool {
	if !set {
		return is.Unset || is.Nothing
	}
	elements := strings.Split(value, ",")
	number, err := strconv.Atoi(value)
	switch {
	case is.Nothing,
		is.Value != "" && value != is.Value,
		is.Not != "" && value == is.Not,
		is.Has != "" && !slices.Contains(elements, is.Has),
		is.Lacks != "" && slices.Contains(elements, is.Lacks),
		is.AtLeast != 0 && (err != nil || number < is.AtLeast),
		len(is.Within) > 0 && slices.ContainsFunc(elements, func(e string) bool { return !slices.Contains(is.Within, e) }):
		return false
	}
	return true
}

// Demand returns a description of the value that a hardening test requires.
func Demand(is hardening.Is) string {
	var text string
	switch {
	case is.Nothing:
		return "none"
	case is.Value != "":
		text = "`" + is.Value + "`"
	case is.Not != "":
		text = "not `" + is.Not + "`"
	case is.Has != "":
		text = "with " + is.Has
	case is.Lacks != "":
		text = "without " + is.Lacks
	case is.AtLeast != 0:
		text = strconv.Itoa(is.AtLeast) + " or more"
	case len(is.Within) > 0:
		text = "nothing but " + strings.Join(is.Within, ", ")
	default:
		text = "a value"
	}
	if is.Unset {
		text += ", or none"
	}
	return text
}

// AuthorizersOf returns the authorizer types in an AuthorizationConfiguration, in order.
func AuthorizersOf(document map[string]any) []string {
	var types []string
	list, _ := document["authorizers"].([]any)
	for _, item := range list {
		authorizer, _ := item.(map[string]any)
		types = append(types, fmt.Sprint(authorizer["type"]))
	}
	return types
}

// FlagsOf parses a component's flags from its command line. For etcd it also parses the environment
// ("ETCD_KEY_FILE=…"). Pass a nil environment for other components. A flag without a value gets
// the value "true".
func FlagsOf(commandLine, environment []string) map[string]string {
	flags := map[string]string{}
	for _, variable := range environment {
		name, value, ok := strings.Cut(variable, "=")
		if name, etcd := strings.CutPrefix(name, "ETCD_"); ok && etcd {
			flags[strings.ToLower(strings.ReplaceAll(name, "_", "-"))] = value
		}
	}
	for i := 1; i < len(commandLine); i++ {
		word, isFlag := strings.CutPrefix(commandLine[i], "-")
		if !isFlag {
			continue
		}
		name, value, given := strings.Cut(strings.TrimPrefix(word, "-"), "=")
		if !given {
			value = "true"
			if i+1 < len(commandLine) && !strings.HasPrefix(commandLine[i+1], "-") {
				value = commandLine[i+1]
			}
		}
		flags[name] = value
	}
	return flags
}
