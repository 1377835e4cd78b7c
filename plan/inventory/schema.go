package inventory

import (
	"cmp"
	"fmt"
	"go/token"
	"reflect"
	"slices"
	"strings"
)

// The schema is one tree of plain data. It drives decoding (decode.go), the canonical form
// (resolved.go) and the reference documentation (reference_test.go), so these always agree.

// schema returns the root of the tree, with the blocks in the order of the canonical form. Blocks
// are decoded into *Inventory, except that `host` blocks are decoded into *hostDecl. `variable` and
// `locals` blocks are decoded first (variables.go, locals.go).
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
	// place, if set, is used in messages instead of the block's name. Only the top level of a file
	// has it.
	place string
	label *label // nil: the block has no label
	doc   string
	// example is a whole block, as the reference shows it.
	example  string
	required bool
	// The field many is true if several blocks of this type are allowed. The field unique is true
	// if their labels must differ.
	many, unique bool
	// apart is true if the block has its own decoder, so that nestedBlocks skips its body.
	apart bool
	// overrides is set for a block inside a pool or host. It points to the top-level block whose
	// settings are overridden.
	overrides *block
	// attrs are the block's attributes, in their conventional order.
	attrs []attr
	// blocks nested in this one.
	blocks []*block
	// field is the name of the struct field that stores this block, if it differs from the block's
	// name; see fieldOf. That struct field is a struct, a pointer for an optional block, or a slice
	// of pointers.
	field string
}

// label describes the quoted name after a block's type.
type label struct {
	name  string
	doc   string
	kind  kind
	field string // see fieldOf
}

type attr struct {
	name string
	kind kind
	// field is the name of the struct field that stores the attribute, if it differs from the
	// attribute's name; see fieldOf.
	field string
	// fallback is the default as HCL, or "" if there is no fixed default. The field computed then
	// describes how the default is derived.
	fallback string
	computed string
	required bool
	// kubernetes is true if a required attribute is optional in inventories without Kubernetes.
	kubernetes bool
	// alias marks a second spelling of a field, which the canonical form does not use.
	alias bool
	// meta marks attributes that only control the expansion of host groups.
	meta bool
	// labels, if set, limits the attribute to blocks with one of these labels.
	labels []string
	// refusal, if set, is the error for using the attribute in this block.
	refusal *problem
	// clusterWide settings are the same on all hosts: pools and hosts can't override them.
	clusterWide bool
	doc         string
	example     string // if "", the fallback is the example; see shown
}

// shown returns the example value for the reference and for messages.
func (a attr) shown() string { return cmp.Or(a.example, a.fallback) }

// at returns a pointer to the attribute's field in target. The pointer is also the attribute's key
// in decoder.src and decoder.bad.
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

// written returns the structs of all blocks of this type inside outer.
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

// add returns the struct for a new block of this type inside outer.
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

// labelOf points to the field that has the block's label.
func (b *block) labelOf(target any) *string {
	return fieldOf(target, b.label.name, b.label.field).Addr().Interface().(*string)
}

// has reports whether the attribute is valid in a block that has the label stored in target.
func (b *block) has(a attr, target any) bool {
	if len(a.labels) == 0 || b.label == nil {
		return true // foreignToRuntime checks the blocks of pools and hosts, which have no label
	}
	return slices.Contains(a.labels, *b.labelOf(target))
}

// overridable returns the schema that a top-level block has inside a pool or host. There, the block
// has no label and no defaults.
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

// attrOf returns the named attribute that is valid for the label stored in target. Blocks with
// different labels can have different attributes of the same name.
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

// where names the block in a message: "in the block etcd".
func (b *block) where() string {
	if b.place != "" {
		return b.place
	}
	return "in the block " + b.name
}

// form shows how the block is written: `load_balancer "KIND"`.
func (b *block) form() string {
	if b.label == nil {
		return b.name
	}
	return fmt.Sprintf("%s %q", b.name, b.label.name)
}
