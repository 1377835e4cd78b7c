package inventory

import (
	"maps"
	"reflect"
	"slices"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// poolDecl is a pool block and its merged settings.
type poolDecl struct {
	nodeSettings
	Name  string
	Batch Batch

	kubelet *Kubelet
	runtime *Runtime
	hosts   int // number of hosts in the pool
}

func poolBlock() *schema.Block {
	return &schema.Block{
		Name:   "pool",
		Doc:    "A node pool: settings that several hosts share. A host joins at most one pool, with its `pool` attribute. The pool overrides the top-level blocks, and the host's own block overrides both. Labels, args and settings are merged key by key, including nested objects in settings. Any other value, including a list or taints, replaces the inherited value. See [Hosts](../guides/hosts.md).",
		Many:   true,
		Unique: true,
		Apart:  true,
		Label: &schema.Label{Name: "NAME", Doc: "The name that hosts use in their `pool` attribute.",
			Kind: schema.Text("name", schema.DNSLabel)},
		Example: `pool "gpu" {
  labels = { accelerator = "gpu" }
  taints = ["accelerator=gpu:NoSchedule"]

  kubelet {
    settings = { maxPods = 32 }
  }

  runtime {
    registry "docker.io" {
      mirrors = ["https://mirror.rack7.example.com"]
    }
  }
}

host "gpu" {
  count   = 4
  address = cidrhost("10.27.56.0/24", 10 + count.index)
  roles   = ["worker"]
  pool    = "gpu"
}`,
		Attrs: []schema.Attr{
			{Name: "labels", Kind: labelMap(),
				Doc:     "Labels for the pool's nodes, added to the default label. The value null removes the default label.",
				Example: `{ accelerator = "gpu" }`},
			{Name: "taints", Kind: taints(), Computed: "the host's default taints",
				Doc:     "All taints of the pool's nodes, as KEY[=VALUE]:EFFECT. The list replaces the default.",
				Example: `["accelerator=gpu:NoSchedule"]`},
			{Name: "batch", Kind: batch(), Computed: "rollout.workers",
				Doc:     "The number or percentage of the pool's workers to reboot at a time, or to upgrade to a new minor version. They share no batch with other hosts.",
				Example: `"1"`},
		},
		Blocks: nodeBlocks("the pool's hosts", ""),
	}
}

func (d *decoder) pools(body *hclsyntax.Body, sc schema.Scope) []*poolDecl {
	var pools []*poolDecl
	b := poolBlock()
	for _, blk := range body.Blocks {
		if blk.Type != b.Name {
			continue
		}
		p := &poolDecl{}
		pools = append(pools, p)
		d.Headers[p] = blk.DefRange()
		if len(blk.Labels) == 1 {
			d.Src[&p.Name] = problem.Origin{Range: blk.LabelRanges[0]}
			d.Store(b.Label.Kind, cty.StringVal(blk.Labels[0]), &p.Name)
		} else {
			d.Bad[&p.Name] = true // decoder.labels has already reported the wrong number of labels
		}
		d.Body(b, blk.Body, blk.DefRange(), p, sc)
	}
	return pools
}

func (d *decoder) join(hosts []*hostDecl, pools []*poolDecl) {
	named := make(map[string]*poolDecl, len(pools))
	for _, p := range pools {
		if d.Good(&p.Name) && named[p.Name] == nil {
			named[p.Name] = p
		}
	}
	for _, h := range hosts {
		if p := named[h.Pool]; p != nil && d.Good(&h.Pool) {
			h.pool = p
			p.hosts++
			if p.Batch != (Batch{}) {
				h.Batch = PoolBatch{p.Name, p.Batch}
			}
		}
	}
}

// pools reports each host whose pool does not exist, and each pool that has no hosts.
func (r *rules) pools() {
	pools := map[string]*poolDecl{}
	misnamed := false
	for _, p := range r.allPools {
		if !r.Good(&p.Name) {
			misnamed = true
		} else if pools[p.Name] == nil {
			pools[p.Name] = p
		}
	}
	names := slices.Sorted(maps.Keys(pools))
	strays := r.hostsUnknown
	for _, h := range r.hosts {
		if h.pool != nil || h.Pool == "" && r.Good(&h.Pool) {
			continue
		}
		strays = true
		if r.Good(&h.Pool) && !misnamed { // if some pool has an invalid name, the host may mean that pool, so don't report a second error
			r.unknownPool(h, names)
		}
	}
	for _, name := range names {
		if p := pools[name]; !strays && p.hosts == 0 { // don't warn if some host names an unknown pool, because it may mean this one
			r.Report(problem.EmptyPool.At(r.Subject(&p.Name, p), "No host is in the pool %q.", name))
		}
	}
}

func (r *rules) unknownPool(h *hostDecl, names []string) {
	diag := problem.UnknownPool.At(r.of(h, &h.Pool), "There is no pool %q.", h.Pool).Advise("Add it: pool %q { … }", h.Pool)
	r.Report(diag.Suggest(h.Pool, names).From(r.Src[&h.Pool]))
}

// A host's settings come from the top-level blocks, then its pool, then its own block. This file
// merges them, so other code sees only the result.

// nodeSettings are the settings that a pool or host can override.
type nodeSettings struct {
	Labels  map[string]*string
	Taints  []Taint
	Kubelet Kubelet
	Runtime Runtime
}

// nodeBlocks returns the schemas of the kubelet and runtime blocks inside a pool or host block. The
// first argument names the affected hosts in the documentation. The second is the path to the
// nodeSettings in the decoded struct, such as "Own.".
func nodeBlocks(whose, field string) []*schema.Block {
	return []*schema.Block{
		schema.Overridable(kubeletBlock(), "Kubelet settings for "+whose+".", field+"Kubelet"),
		schema.Overridable(runtimeBlock(), "Container runtime settings for "+whose+". The runtime's kind and versions are the same on all hosts. A `registry` block here completely replaces the inherited block of that name, and so does `proxy`. An empty `proxy` block turns off the proxy.", field+"Runtime"),
	}
}

// completeNodes computes each host's kubelet and runtime settings from the top-level blocks, the
// host's pool and its own block. The defaults of the top-level blocks must already be filled in.
func (d *decoder) completeNodes(inv *Inventory, hosts []*hostDecl, pools []*poolDecl) {
	for _, p := range pools {
		p.kubelet, p.runtime = d.effective(&inv.Kubelet, &inv.Runtime, &p.nodeSettings)
	}
	for _, h := range hosts {
		kubelet, runtime := &inv.Kubelet, &inv.Runtime
		if h.pool != nil {
			kubelet, runtime = h.pool.kubelet, h.pool.runtime
		}
		h.Kubelet, h.Runtime = d.effective(kubelet, runtime, &h.Own)
	}
}

// effective applies the overrides of a pool or host to the inherited settings. Without
// overrides it returns the same pointers.
func (d *decoder) effective(kubelet *Kubelet, runtime *Runtime, said *nodeSettings) (*Kubelet, *Runtime) {
	wide := runtime
	kubelet = override(d, kubeletBlock(), kubelet, &said.Kubelet)
	runtime = override(d, runtimeBlock(), runtime, &said.Runtime)
	if runtime != wide {
		if p := said.Runtime.Proxy; p != nil {
			runtime.Proxy = p.orNone()
		}
		runtime.Registries = registriesOver(wide.Registries, said.Runtime.Registries)
	}
	if driver := d.cgroupDriver(kubelet, runtime); driver != runtime.CgroupDriver {
		own := *runtime
		own.CgroupDriver = driver
		runtime = &own
	}
	return kubelet, runtime
}

// override merges two versions of a block, attribute by attribute. The third argument holds the
// inherited settings, and the fourth holds the overrides of a pool or host. If the inventory has no
// overriding block, the inherited settings are returned. Each merged field keeps its source
// position, for error messages.
func override[T any](d *decoder, b *schema.Block, wide, said *T) *T {
	if _, written := d.Headers[said]; !written {
		return wide
	}
	result := *wide
	for _, a := range b.Attrs {
		from := a.At(wide)
		to := a.At(&result)
		if mine := a.At(said); d.IsSet(mine) {
			schema.CopyField(to, mine)
			switch to := to.(type) {
			case *map[string]string:
				*to = Merged(*from.(*map[string]string), *to)
			case *map[string]any:
				*to = Merged(*from.(*map[string]any), *to)
			}
			from = mine
		}
		if o, ok := d.Src[from]; ok {
			d.Src[to] = o
		}
		if d.Bad[from] {
			d.Bad[to] = true
		}
	}
	return &result
}

// Merged returns a deep merge of two maps. Values in the second map take precedence.
func Merged[V any](wide, narrow map[string]V) map[string]V {
	merged := maps.Clone(wide)
	if merged == nil {
		merged = make(map[string]V, len(narrow))
	}
	for key, value := range narrow {
		inner, ok := any(value).(map[string]any)
		under, both := any(wide[key]).(map[string]any)
		if ok && both {
			value = any(Merged(under, inner)).(V)
		}
		merged[key] = value
	}
	return merged
}

// difference is the inverse of Merged. It returns the entries that must be merged into the first
// map to produce the second map.
func difference[V any](wide, narrow map[string]V) map[string]V {
	rest := map[string]V{}
	for key, value := range narrow {
		other, there := wide[key]
		if there && reflect.DeepEqual(value, other) {
			continue
		}
		inner, ok := any(value).(map[string]any)
		under, both := any(other).(map[string]any)
		if ok && both {
			value = any(difference(under, inner)).(V)
		}
		rest[key] = value
	}
	return rest
}

// IdleSettings reports kubelet or runtime settings for a host that does not run that component.
func (r *rules) idleSettings() {
	for _, h := range r.hosts {
		if !r.Good(&h.Roles) || h.IsNode() {
			continue
		}
		r.idle(h, "kubelet", "no kubelet: it has neither the role \"worker\" nor \"control-plane\"", func(n *nodeSettings) any { return &n.Kubelet })
		if !h.RunsContainers() {
			r.idle(h, "runtime", "no containers: it has none of the roles \"worker\", \"control-plane\" and \"container\"", func(n *nodeSettings) any { return &n.Runtime })
		}
	}
}

func (r *rules) idle(h *hostDecl, block, missing string, of func(*nodeSettings) any) {
	if header, written := r.Headers[of(&h.Own)]; written {
		r.Report(problem.IdleSettings.At(&header, "%s runs %s.", h.called(), missing).From(r.Src[&h.Name]))
	}
	if h.pool == nil {
		return
	}
	if header, written := r.Headers[of(&h.pool.nodeSettings)]; written {
		r.Report(problem.IdleSettings.At(r.of(h, &h.Pool), "%s runs %s; its pool %q has a block %s at %s.", h.called(), missing, h.pool.Name, block, schema.Place(header)).
			Advise("Remove the host from the pool, or move the block to a separate pool for the other hosts.").From(r.Src[&h.Pool]))
	}
}
