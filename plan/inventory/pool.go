package inventory

import (
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// poolDecl is a pool block and its merged settings.
type poolDecl struct {
	nodeSettings
	Name string

	kubelet *Kubelet
	runtime *Runtime
	hosts   int // number of hosts in the pool
}

func poolBlock() *block {
	return &block{
		name:   "pool",
		doc:    "A node pool: settings that several hosts share. A host joins at most one pool, with its `pool` attribute. The pool overrides the top-level blocks, and the host's own block overrides both. Labels, args and settings are merged key by key, including nested objects in settings. Any other value, including a list or taints, replaces the inherited value. See [Hosts](../guides/hosts.md).",
		many:   true,
		unique: true,
		apart:  true,
		label: &label{name: "NAME", doc: "The name that hosts use in their `pool` attribute.",
			kind: text("name", dnsLabel)},
		example: `pool "gpu" {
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
		attrs: []attr{
			{name: "labels", kind: labelMap(),
				doc:     "Labels for the pool's nodes, added to the default label. The value null removes the default label.",
				example: `{ accelerator = "gpu" }`},
			{name: "taints", kind: taints(), computed: "the host's default taints",
				doc:     "All taints of the pool's nodes, as KEY[=VALUE]:EFFECT. The list replaces the default.",
				example: `["accelerator=gpu:NoSchedule"]`},
		},
		blocks: nodeBlocks("the pool's hosts", ""),
	}
}

func (d *decoder) pools(body *hclsyntax.Body, sc scope) []*poolDecl {
	var pools []*poolDecl
	b := poolBlock()
	for _, blk := range body.Blocks {
		if blk.Type != b.name {
			continue
		}
		p := &poolDecl{}
		pools = append(pools, p)
		d.headers[p] = blk.DefRange()
		if len(blk.Labels) == 1 {
			d.src[&p.Name] = origin{rng: blk.LabelRanges[0]}
			d.store(b.label.kind, cty.StringVal(blk.Labels[0]), &p.Name)
		} else {
			d.bad[&p.Name] = true // decoder.labels has already reported the wrong number of labels
		}
		d.body(b, blk.Body, blk.DefRange(), p, sc)
	}
	return pools
}

func (d *decoder) join(hosts []*hostDecl, pools []*poolDecl) {
	named := make(map[string]*poolDecl, len(pools))
	for _, p := range pools {
		if d.good(&p.Name) && named[p.Name] == nil {
			named[p.Name] = p
		}
	}
	for _, h := range hosts {
		if p := named[h.Pool]; p != nil && d.good(&h.Pool) {
			h.pool = p
			p.hosts++
		}
	}
}

// The method pools reports each host whose pool does not exist, and each pool that has no hosts.
func (r *rules) pools() {
	pools := map[string]*poolDecl{}
	misnamed := false
	for _, p := range r.allPools {
		if !r.good(&p.Name) {
			misnamed = true
		} else if pools[p.Name] == nil {
			pools[p.Name] = p
		}
	}
	names := slices.Sorted(maps.Keys(pools))
	strays := r.hostsUnknown
	for _, h := range r.hosts {
		if h.pool != nil || h.Pool == "" && r.good(&h.Pool) {
			continue
		}
		strays = true
		if r.good(&h.Pool) && !misnamed { // if some pool has an invalid name, the host may mean that pool, so don't report a second error
			r.unknownPool(h, names)
		}
	}
	for _, name := range names {
		if p := pools[name]; !strays && p.hosts == 0 { // don't warn if some host names an unknown pool, because it may mean this one
			r.report(emptyPool.at(r.subject(&p.Name, p), "No host is in the pool %q.", name))
		}
	}
}

func (r *rules) unknownPool(h *hostDecl, names []string) {
	diag := unknownPool.at(r.of(h, &h.Pool), "There is no pool %q.", h.Pool).advise("Add it: pool %q { … }", h.Pool)
	r.report(diag.suggest(h.Pool, names).from(r.src[&h.Pool]))
}
