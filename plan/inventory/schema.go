package inventory

import (
	"cmp"
	"fmt"
	"go/token"
	"reflect"
	"slices"
	"strings"
)

// The schema is one tree of plain data that describes all blocks and attributes. The decoder
// (decode.go), the canonical form (resolved.go) and the reference documentation (reference_test.go)
// are all derived from it, so they always agree.

// schema returns the description of all top-level blocks, in the order in which Resolved writes
// them. Most blocks are decoded into an Inventory, but each `host` block is decoded into a
// hostDecl. `variable` and `locals` blocks are decoded before all others (variables.go, locals.go).
func schema() *block {
	return &block{
		place: "at the top of an inventory",
		blocks: []*block{
			clusterBlock(),
			sshBlock(false),
			etcdBlock(),
			backupBlock(),
			networkBlock(),
			runtimeBlock(),
			loadBalancerBlock(),
			artifactsBlock(),
			pkiBlock(),
			componentBlock("api_server", "kube-apiserver", "max-requests-inflight", "800", ownedAPIServerArgs),
			authenticationBlock(),
			authorizationBlock(),
			auditBlock(),
			admissionBlock(),
			atRestBlock(),
			componentBlock("controller_manager", "kube-controller-manager", "terminated-pod-gc-threshold", "500", ownedControllerManagerArgs),
			componentBlock("scheduler", "kube-scheduler", "v", "2", ownedSchedulerArgs),
			kubeletBlock(),
			kubeProxyBlock(),
			metricsBlock(),
			dnsBlock(),
			preparationBlock(),
			rolloutBlock(),
			addonBlock(),
			removedBlock(),
			stepBlock(),
			poolBlock(),
			hostBlock(),
			variableBlock(),
			localsBlock(),
		},
	}
}

type block struct {
	name string
	// place is set only for the top level of a file, which has no block name. Messages use it to
	// say where a problem is, for example "in a lock file".
	place string
	label *label // nil: the block has no label
	doc   string
	// example is a complete example of the block, for the reference documentation.
	example  string
	required bool
	// If block.many is true, the inventory may have several blocks of this type. If block.unique is
	// also true, their labels must differ.
	many, unique bool
	// If block.apart is true, a separate function decodes the block, and decoder.nestedBlocks skips
	// the block's body.
	apart bool
	// block.overrides is set for the kubelet and runtime blocks inside a pool or host. It points to
	// the schema of the top-level block whose settings they override.
	overrides *block
	// attrs are the block's attributes, in their conventional order.
	attrs []attr
	// blocks describes the blocks that may be nested in this block.
	blocks []*block
	// block.field is the name of the Go struct field that stores this block. If it is "", fieldOf
	// derives it from the block's name. The Go field is a struct, a pointer for an optional block,
	// or a slice of pointers for a repeatable block.
	field string
}

// label describes the quoted name after a block's type.
type label struct {
	name  string
	doc   string
	kind  kind
	field string // the Go struct field that stores the label; if "", fieldOf derives it from the name
}

type attr struct {
	name string
	kind kind
	// attr.field is the name of the Go struct field that stores the attribute. If it is "", fieldOf
	// derives it from the attribute's name.
	field string
	// fallback is the attribute's fixed default as HCL text, or "" if it has none. If the default
	// depends on other settings, attr.computed describes it for the documentation.
	fallback string
	computed string
	required bool
	// If attr.kubernetes is true, the attribute is required only in inventories that have a
	// Kubernetes cluster.
	kubernetes bool
	// alias is true if the attribute is a shorthand that sets the same Go field as another
	// attribute, such as key_file for key_files. Resolved does not write aliases.
	alias bool
	// meta is true for the attributes that control how a host block is expanded into hosts: count,
	// for_each and name.
	meta bool
	// labels, if set, allows the attribute only in blocks that have one of these labels. For
	// example, `backend` is allowed only in `network "flannel"`.
	labels []string
	// refusal, if set, forbids the attribute in this block. It is the error to report when the
	// attribute is used.
	refusal *problem
	// clusterWide settings are the same on all hosts: pools and hosts can't override them.
	clusterWide bool
	doc         string
	example     string // an example value as HCL text; if "", attr.fallback is shown instead
}

// The method `shown` returns the attribute's example value for documentation and error messages. If
// there is no example, it returns the default.
func (a attr) shown() string { return cmp.Or(a.example, a.fallback) }

// The method `at` returns a pointer to the attribute's field in target. The pointer is also the
// attribute's key in decoder.src and decoder.bad.
func (a attr) at(target any) any {
	return fieldOf(target, a.name, a.field).Addr().Interface()
}

// fieldOf returns the struct field for a schema name, such as KeyFiles for key_files. If path is
// not empty, fieldOf ignores the name and returns the field at that path, such as "Own.Labels".
func fieldOf(target any, name, path string) reflect.Value {
	v := reflect.ValueOf(target).Elem()
	if path != "" {
		for _, field := range strings.Split(path, ".") {
			v = v.FieldByName(field)
		}
		return v
	}
	name = strings.ReplaceAll(name, "_", "")
	return v.FieldByNameFunc(func(field string) bool { return token.IsExported(field) && strings.EqualFold(field, name) })
}

// The method `written` returns pointers to the decoded structs of all blocks of type b. The
// argument is the decoded struct of the enclosing block.
func (b *block) written(outer any) []any {
	field := fieldOf(outer, b.name, b.field)
	switch field.Kind() {
	case reflect.Struct:
		return []any{field.Addr().Interface()}
	case reflect.Pointer:
		if field.IsNil() {
			return nil
		}
		return []any{field.Interface()}
	}
	var all []any
	for _, target := range field.Seq2() {
		all = append(all, target.Interface())
	}
	return all
}

// The method `add` returns a pointer to the struct that a new block of type b is decoded into, and
// allocates that struct if necessary. The argument is the decoded struct of the enclosing block.
func (b *block) add(outer any) any {
	field := fieldOf(outer, b.name, b.field)
	switch field.Kind() {
	case reflect.Struct:
		return field.Addr().Interface()
	case reflect.Pointer:
		field.Set(reflect.New(field.Type().Elem()))
		return field.Interface()
	}
	added := reflect.New(field.Type().Elem().Elem())
	field.Set(reflect.Append(field, added))
	return added.Interface()
}

// labelOf returns a pointer to the field of the decoded struct that stores the block's label.
func (b *block) labelOf(target any) *string {
	return fieldOf(target, b.label.name, b.label.field).Addr().Interface().(*string)
}

// The method `has` reports whether the attribute is allowed in a decoded block. That can depend on
// the block's label: for example, `backend` is allowed only in `network "flannel"`.
func (b *block) has(a attr, target any) bool {
	if len(a.labels) == 0 || b.label == nil {
		return true // a runtime block in a pool or host has no label; rules.foreignToRuntime checks it later
	}
	return slices.Contains(a.labels, *b.labelOf(target))
}

// overridable takes the schema of a top-level block, and returns the schema of the same block
// inside a pool or host. That variant has no label and no defaults, and forbids cluster-wide
// attributes.
func overridable(b *block, doc, field string) *block {
	n := &block{name: b.name, overrides: b, doc: doc, field: field, blocks: b.blocks}
	for _, a := range b.attrs {
		a.example, a.fallback, a.computed, a.required = a.shown(), "", "", false
		if a.clusterWide {
			a.refusal = problemf(commonSetting, "%s must be the same on all hosts.", a.name).advise("Set it in the top-level %s block.", b.name)
		}
		n.attrs = append(n.attrs, a)
	}
	return n
}

func (b *block) attr(name string) (attr, bool) {
	for _, a := range b.attrs {
		if a.name == name {
			return a, true
		}
	}
	return attr{}, false
}

// attrOf returns the schema of the named attribute in a decoded block. One name can have several
// schemas, such as `version` in `runtime "docker"` and in `runtime "containerd"`. The function
// prefers the schema for the block's label.
func (b *block) attrOf(name string, target any) (attr, bool) {
	for _, a := range b.attrs {
		if a.name == name && b.has(a, target) {
			return a, true
		}
	}
	return b.attr(name)
}

func (b *block) nested(name string) *block {
	for _, n := range b.blocks {
		if n.name == name {
			return n
		}
	}
	return nil
}

func (b *block) attrNames() []string {
	names := make([]string, 0, len(b.attrs))
	for _, a := range b.attrs {
		if !slices.Contains(names, a.name) {
			names = append(names, a.name)
		}
	}
	return names
}

func (b *block) blockNames() []string {
	names := make([]string, 0, len(b.blocks))
	for _, n := range b.blocks {
		names = append(names, n.name)
	}
	return names
}

// The method `where` names the block in a message: "in the block etcd".
func (b *block) where() string {
	if b.place != "" {
		return b.place
	}
	return "in the block " + b.name
}

// The method form shows how the block is written: `load_balancer "KIND"`.
func (b *block) form() string {
	if b.label == nil {
		return b.name
	}
	return fmt.Sprintf("%s %q", b.name, b.label.name)
}
