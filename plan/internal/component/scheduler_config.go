package component

import (
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
)

const (
	schedulerConfigVersion = "kubescheduler.config.k8s.io/v1"
	schedulerConfigKind    = "KubeSchedulerConfiguration"
)

func isSchedulerConfig(pod string, block *inventory.Component, f *inventory.ComponentFile) bool {
	return pod == layout.SchedulerPod && f.Path == block.Args[inventory.SchedulerConfigFlag]
}

// schedulerConfigProblems checks the fields that kinstall depends on. The scheduler checks the rest
// when it starts. Parser errors about a sensitive file are not shown, because they may quote it.
func schedulerConfigProblems(content []byte, sensitive bool) []FileProblem {
	var config map[string]any
	o, problems := readStrict(content, &config)
	if len(problems) > 0 {
		if sensitive {
			return []FileProblem{{problems[0].Line, "it is not one valid YAML document"}}
		}
		return problems
	}
	version, _ := config["apiVersion"].(string)
	kind, _ := config["kind"].(string)
	if version != schedulerConfigVersion || kind != schedulerConfigKind {
		return []FileProblem{wrongKind(o.line("apiVersion"), version, kind, schedulerConfigVersion, schedulerConfigKind)}
	}
	connection, isMap := config["clientConnection"].(map[string]any)
	if !isMap && config["clientConnection"] != nil {
		return []FileProblem{{o.line("clientConnection"), "clientConnection must be a map of fields"}}
	}
	if kubeconfig := connection["kubeconfig"]; kubeconfig != nil && kubeconfig != "" && kubeconfig != layout.SchedulerConfig {
		return []FileProblem{fileProblemf(o.line("clientConnection.kubeconfig"), "the scheduler must use its own kubeconfig, %s: remove this field", layout.SchedulerConfig)}
	}
	return nil
}

// schedulerConfig adds the values of the flags --kubeconfig and --profiling to the user's scheduler
// configuration, because a scheduler with a configuration file ignores those flags. If the file
// already sets enableProfiling, that value is kept. The file must have been validated.
func schedulerConfig(content []byte, args []setting) []byte {
	var config map[string]any
	readStrict(content, &config)
	added := map[string]any{"clientConnection": map[string]any{"kubeconfig": layout.SchedulerConfig}}
	if i := slices.IndexFunc(args, func(s setting) bool { return s.Name == "profiling" }); i >= 0 && config["enableProfiling"] == nil {
		if enabled, err := strconv.ParseBool(args[i].Value); err == nil { // an invalid value is skipped, because the scheduler rejects the flag itself
			added["enableProfiling"] = enabled
		}
	}
	return MergedYAML(content, added)
}
