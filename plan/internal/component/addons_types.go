package component

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	yamlnode "go.yaml.in/yaml/v3"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kjson "sigs.k8s.io/json"
)

// stableKinds returns the Go types of the common built-in Kubernetes objects, which are used to
// validate manifests. Alpha and beta versions are omitted, because a later Kubernetes release may
// remove their fields.
var stableKinds = sync.OnceValue(func() *runtime.Scheme {
	scheme, groups := runtime.NewScheme(), runtime.NewSchemeBuilder(
		admissionregistrationv1.AddToScheme, appsv1.AddToScheme, autoscalingv1.AddToScheme, autoscalingv2.AddToScheme, batchv1.AddToScheme,
		corev1.AddToScheme, networkingv1.AddToScheme, policyv1.AddToScheme, rbacv1.AddToScheme, schedulingv1.AddToScheme, storagev1.AddToScheme,
	)
	return Must(scheme, groups.AddToScheme(scheme))
})

// The method "mistyped" reports an object's unknown fields and its values of the wrong type,
// without contacting a cluster. It checks only the types in stableKinds. The path argument locates
// the object in the YAML document: "" for the whole document, or for example "items[2]." for an
// item of a list.
func (o object) mistyped(document []byte, path string) []FileProblem {
	kind := schema.FromAPIVersionAndKind(o.text("apiVersion"), o.kind())
	if !stableKinds().Recognizes(kind) {
		return nil
	}
	decode := func(value any) (unknown []error, err error) {
		into, _ := stableKinds().New(kind)
		text, _ := json.Marshal(value) // can't fail: the value was decoded from JSON
		return kjson.UnmarshalStrict(text, into)
	}
	problem := func(field, text string) FileProblem {
		var root yamlnode.Node
		_ = yamlnode.Unmarshal(document, &root) // can't fail: the document was parsed before
		return fileProblemf(outline{&root}.line(path+field), "%s %s: %s %s", o.kind(), o.text("metadata", "name"), strings.TrimPrefix(field, "."), text)
	}
	var problems []FileProblem
	unknown, err := decode(o)
	for _, err := range unknown {
		if field, ok := errors.AsType[kjson.FieldError](err); ok {
			problems = append(problems, problem(field.FieldPath(), "is not a field of that kind"))
		}
	}
	if err == nil {
		return problems
	}
	narrow(map[string]any(o), "", func(value any) error { _, err := decode(value); return err }, func(field string, err error) {
		text := "can't be read: " + err.Error()
		if _, wanted, ok := strings.Cut(err.Error(), " of type "); ok {
			text = "must be of type " + wanted
		} else if errors.Is(err, quantity.ErrFormatWrong) || errors.Is(err, quantity.ErrSuffix) || errors.Is(err, quantity.ErrNumeric) {
			text = "is not a quantity such as 500m, 2 or 16Gi"
		}
		problems = append(problems, problem(field, text))
	})
	return problems
}

// The function "narrow" calls report() for each field of a value that can't be decoded. The decoder
// stops at the first error and does not give its position. The function therefore decodes each
// field and list element separately, recursively.
func narrow(value any, path string, decode func(any) error, report func(path string, err error)) {
	err := decode(value)
	fields, isMap := value.(map[string]any)
	elements, isList := value.([]any)
	switch {
	case err == nil:
	case isMap && decode(map[string]any{}) == nil:
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			step := "." + key
			if strings.Contains(key, ".") {
				step = "[" + key + "]"
			}
			narrow(fields[key], path+step, func(v any) error { return decode(map[string]any{key: v}) }, report)
		}
	case isList && decode([]any{}) == nil:
		for i, element := range elements {
			narrow(element, fmt.Sprintf("%s[%d]", path, i), func(v any) error { return decode([]any{v}) }, report)
		}
	default:
		report(path, err)
	}
}
