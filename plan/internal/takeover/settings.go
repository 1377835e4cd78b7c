package takeover

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/resource"
)

var (
	podFlag  = regexp.MustCompile(`(?m)^\s*- "?(--[\w-]+)=(.*?)"?$`)
	etcdFlag = regexp.MustCompile(`(?m)^ETCD(_\w+)="?(.*?)"?$`)
)

// changedSettings compares the flags or settings in kubeadm's file with those in kinstall's. The text
// must have no secrets.
func changedSettings(id resource.ID, text resource.Text, facts fact.Set) []resource.Field {
	var before, after map[string]string
	switch {
	case id.Kind() == resource.KindStaticPod && isKubeadms(facts, id):
		before, after = flagsIn(podFlag, text.Before), flagsIn(podFlag, text.After)
	case id.Name() == layout.EtcdConfig && isKubeadms(facts, layout.EtcdUnit) && exists(facts, resource.KubeadmEtcdManifest):
		manifest, _ := facts.File(resource.KubeadmEtcdManifest)
		before, after = flagsIn(podFlag, resource.Text{Before: string(manifest.Content)}.Redacted().Before), flagsIn(etcdFlag, text.After)
		maps.DeleteFunc(before, func(flag, _ string) bool { // these are in other files, and don't change
			return flag == "--data-dir" || strings.HasPrefix(flag, "--initial-cluster")
		})
	case id.Name() == layout.KubeletConfig && isKubeadms(facts, kubeletID):
		before, after = settingsIn(text.Before), settingsIn(text.After)
	}
	names := slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after)))
	slices.Sort(names)
	elements := func(list string) []string { return slices.Sorted(strings.SplitSeq(list, ",")) }
	var fields []resource.Field
	for _, name := range slices.Compact(names) {
		if !slices.Equal(elements(before[name]), elements(after[name])) {
			fields = append(fields, resource.Field{Name: name, Before: before[name], After: after[name]})
		}
	}
	return fields
}

func flagsIn(pattern *regexp.Regexp, content string) map[string]string {
	flags := map[string]string{}
	for _, match := range pattern.FindAllStringSubmatch(content, -1) {
		flags["--"+strings.ReplaceAll(strings.ToLower(strings.TrimLeft(match[1], "-_")), "_", "-")] = match[2]
	}
	return flags
}

// settingsIn returns the values of a YAML file by their dotted paths. It omits the zeros that kubeadm
// writes for fields that are not set, and the taints, which the Node object already has.
func settingsIn(content string) map[string]string {
	var document map[string]any
	_ = yaml.Unmarshal([]byte(content), &document) // an invalid file has no settings
	delete(document, "registerWithTaints")
	settings := map[string]string{}
	var add func(prefix string, object map[string]any)
	add = func(prefix string, object map[string]any) {
		for key, value := range object {
			if inner, ok := value.(map[string]any); ok {
				add(prefix+key+".", inner)
			} else if text := fmt.Sprint(value); text != "0" && text != "0s" {
				settings[prefix+key] = text
			}
		}
	}
	add("", document)
	return settings
}
