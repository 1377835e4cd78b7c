package inventory

import (
	"cmp"
	"fmt"
	"go/token"
	"reflect"
	"slices"
	"strings"
)

// The schema is one tree of plain data. It drives decoding (decode.go), the
// canonical form (resolved.go) and the reference (reference_test.go), so that the
// three can't disagree.

// schema is the root of the tree: the blocks of an inventory, in the order in
// which the canonical form and the reference list them. Its target is
// *Inventory, but for host, whose target is *hostDecl. variable and locals
// are decoded before everything else (variables.go); they stand here for the
// reference.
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
	// place replaces the name in messages, for what is no block.
	place string
	label *label // nil: the block has no label
	doc   string
	// example is a whole block, as the reference shows it.
	example  string
	required bool
	// many blocks of this type may stand side by side; if unique, each with another label.
	many, unique bool
	// apart is for blocks that are decoded by themselves, after all others.
	apart bool
	// overrides is the block of all hosts whose attributes this one, of a pool or a host,
	// overrides.
	overrides *block
	// attrs in the order in which people write them.
	attrs []attr
	// blocks nested in this one.
	blocks []*block
	// field of the outer block's struct that this block fills, if that has another name;
	// see fieldOf. It is a struct, a pointer to one that may be left out, or a list of
	// pointers.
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
	// field of the block's struct, if that has another name; see fieldOf.
	field string
	// fallback is the default as HCL; "" means that there is none, or that it
	// is computed, as said in computed.
	fallback string
	computed string
	required bool
	// kubernetes says that a required attribute is so only where there is Kubernetes.
	kubernetes bool
	// alias marks a second spelling of a field, which the canonical form does not use.
	alias bool
	// meta marks what is used up in expanding host groups.
	meta bool
	// labels, when set, are the labels of the block that the attribute is for.
	labels []string
	// refusal, when set, is what to say when the attribute is used here.
	refusal *problem
	// clusterWide settings are the same on all hosts: pools and hosts can't override them.
	clusterWide bool
	doc         string
	example     string // "": the fallback is one; see shown
}

// shown is a value as the reference and messages show it.
func (a attr) shown() string { return cmp.Or(a.example, a.fallback) }

// at points to the attribute's field in the struct of its block. The pointer identifies the attribute's place in
// everything that is later said about its source.
func (a attr) at(target any) any {
	return fieldOf(target, a.name, a.field).Addr().Interface()
}

// fieldOf is the field of a struct that a name of the schema is for: KeyFiles for
// key_files, unless path says which ("Own.Labels").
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

// written are the structs of this type's blocks, given that of the block around them.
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

// add returns the struct that one more block of this type fills.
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

// has reports whether a block with this target has the attribute: some are for
// blocks with certain labels only.
func (b *block) has(a attr, target any) bool {
	if len(a.labels) == 0 || b.label == nil {
		return true // what stands in pools and hosts is held to the label later
	}
	return slices.Contains(a.labels, *b.labelOf(target))
}

// overridable is a block of all hosts as it stands in pools and hosts: without its
// label and without defaults.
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

// attrOf is the attribute of that name that a block with this target has: two
// may share a name where they are for blocks with different labels.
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

// where says in a message in what something stands.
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
