package plan_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestCompileOrder(t *testing.T) {
	for name, inv := range plantest.Variants(t) {
		p := plantest.Compile(t, inv)
		seen := map[plan.StepID]bool{}
		for _, s := range p.Steps {
			for _, id := range s.After {
				if !seen[id] {
					t.Errorf("%s: %s stands before %s, which it waits for", name, s.ID(), id)
				}
			}
			if seen[s.ID()] {
				t.Errorf("%s: %s stands there twice", name, s.ID())
			}
			seen[s.ID()] = true
		}
	}
}

// The inputs of a unit or static pod are the resources whose change restarts it, such as its
// configuration files. Each input must be a step of the plan, with the same ID and content. The
// unit or pod must wait for that step.
func TestInputsArePartOfThePlan(t *testing.T) {
	for name, inv := range plantest.Variants(t) {
		p := plantest.Compile(t, inv)
		steps := map[plan.StepID]plan.Step{}
		for _, s := range p.Steps {
			steps[s.ID()] = s
		}
		for _, s := range p.Steps {
			for _, input := range resource.InputsOf(s.Resource) {
				id := plan.NewStepID(s.Host, input.ID())
				if diff := cmp.Diff(steps[id].Resource, resource.Resource(input)); diff != "" {
					t.Errorf("%s: %s has an input that is not that of the plan:\n%s", name, s.ID(), diff)
				}
				if !slices.Contains(s.After, id) {
					t.Errorf("%s: %s does not wait for its input %s", name, s.ID(), id)
				}
			}
		}
	}
}

// The order of host blocks affects the order of steps but not their content.
func TestCompileIsDeterministic(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	random := rand.New(rand.NewPCG(1, 2))
	for name, inv := range plantest.Variants(t) {
		want := plantest.Compile(t, inv)
		if diff := cmp.Diff(want.Steps, plantest.Compile(t, inv).Steps, cmp.AllowUnexported(plan.Step{})); diff != "" {
			t.Errorf("%s: compiled twice, two plans:\n%s", name, diff)
		}
		byID := func(steps []plan.Step) []plan.Step {
			sorted := slices.Clone(steps)
			slices.SortFunc(sorted, func(a, b plan.Step) int { return strings.Compare(string(a.ID()), string(b.ID())) })
			return sorted
		}
		for range 3 {
			shuffled := *inv
			shuffled.Hosts = slices.Clone(inv.Hosts)
			random.Shuffle(len(shuffled.Hosts), func(i, j int) {
				shuffled.Hosts[i], shuffled.Hosts[j] = shuffled.Hosts[j], shuffled.Hosts[i]
			})
			if diff := cmp.Diff(byID(want.Steps), byID(plantest.Compile(t, &shuffled).Steps), cmp.AllowUnexported(plan.Step{})); diff != "" {
				t.Errorf("%s: the order of hosts changes the plan:\n%s", name, diff)
			}
		}
	}
}

// Adding a host restarts only the components whose configuration depends on that host.
func TestAddedHostRestartsNothingElse(t *testing.T) {
	inv := plantest.Load(t, "lab")
	before := plantest.Compile(t, inv)
	grown := *inv
	added := inv.Hosts[len(inv.Hosts)-1]
	added.Name, added.Address = "kunlun", added.Address.Next()
	grown.Hosts = append(slices.Clone(inv.Hosts), added)
	lock := plan.ProposeLock(inv, inventory.Lock{}, plantest.Digests(inv))
	after, diags := plan.Compile(&grown, plan.ProposeLock(&grown, lock, plantest.Digests(inv)), nil, plantest.NoAuthorities{}, plantest.OperatorFiles(inv))
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	old := map[plan.StepID]resource.Resource{}
	for _, s := range before.Steps {
		old[s.ID()] = s.Resource
	}
	for _, s := range after.Steps {
		switch r := s.Resource.(type) {
		case resource.Unit, resource.StaticPod:
			if was, ok := old[s.ID()]; ok && r.ID().Name() != "kinstall-network.service" {
				if diff := cmp.Diff(was, s.Resource); diff != "" {
					t.Errorf("%s is restarted:\n%s", s.ID(), diff)
				}
			}
		}
	}

	// Adding an etcd member does not change the other members' units.
	added.Roles = []string{inventory.RoleEtcd}
	grown.Hosts[len(grown.Hosts)-1] = added
	after = plantest.Compile(t, &grown)
	for _, s := range after.Steps {
		if was, ok := old[s.ID()]; ok && s.Resource.ID() == "unit:etcd.service" {
			if diff := cmp.Diff(was, s.Resource); diff != "" {
				t.Errorf("%s is restarted for a new member:\n%s", s.ID(), diff)
			}
		}
	}
}

func TestPrivateKeysReachOnlyHostsThatNeedThem(t *testing.T) {
	for name, inv := range plantest.Variants(t) {
		p := plantest.Compile(t, inv)
		for _, s := range p.Steps {
			f, ok := s.Resource.(resource.AuthorityFile)
			if !ok || f.Part != resource.PartPrivateKey {
				continue
			}
			host, _ := p.Inventory.Host(s.Host)
			if !host.Has(inventory.RoleMaster) && (!host.Has(inventory.RoleEtcd) || f.Authority != plan.AuthorityEtcd) {
				t.Errorf("%s: %s gets the private key of %s", name, s.Host, f.Authority)
			}
			if f.Own().Mode != 0o600 {
				t.Errorf("%s: %s has mode %04o", name, s.ID(), f.Own().Mode)
			}
		}
	}
}

func TestCompileReportsAllErrors(t *testing.T) {
	inv := plantest.Load(t, "lab")
	inv.Artifacts.Images = map[string]string{"registry.example/app:1": "/images/app.tar", inv.Runtime.SandboxImage: "/images/mine.tar"}
	inv.Hosts[0].PodSubnet = inv.Cluster.ServiceCIDR
	found := plantest.Digests(inv)
	delete(found, "dl.k8s.io/release/v1.37.3/bin/linux/amd64/kubelet")
	delete(found, "/images/app.tar")
	p, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, found), nil, plantest.NoAuthorities{}, plantest.OperatorFiles(inv))
	if p != nil {
		t.Error("there is a plan in spite of errors")
	}
	var summaries []string
	for _, d := range diags {
		summaries = append(summaries, d.Summary+": "+d.Detail)
	}
	want := []string{
		`Unknown digest: The SHA-256 of kubelet 1.37.3 (dl.k8s.io/release/v1.37.3/bin/linux/amd64/kubelet) is unknown; pin it in artifacts.sha256 as "kubelet".`,
		`Unknown digest: The SHA-256 of registry.example/app:1 (/images/app.tar) is unknown; pin it in artifacts.sha256 as "image/registry.example/app:1".`,
		`Image named twice: artifacts.images has an archive for "registry.k8s.io/pause:3.10.2", which kinstall imports itself; put that archive into a mirror (artifacts.source) at registry.k8s.io/pause/3.10.2.tar.`,
		`Pod subnets can't be allocated: pod_subnet 10.96.0.0/12 of host "shaolin" is not part of cluster.pod_cidr 10.244.0.0/16.`,
	}
	if diff := cmp.Diff(want, summaries); diff != "" {
		t.Error(diff)
	}
}

func TestSortRejectsCyclesAndUnknownSteps(t *testing.T) {
	a, b := resource.Module{Name: "a"}, resource.Module{Name: "b"}
	for name, steps := range map[string][]plan.Step{
		"cycle":        {{Host: "h", Resource: a, After: model.IDOf("h", b)}, {Host: "h", Resource: b, After: model.IDOf("h", a)}},
		"unknown step": {{Host: "h", Resource: a, After: model.IDOf("h", b)}},
	} {
		err := func() (err error) {
			defer func() {
				if r := recover(); r != nil {
					err = errors.New(fmt.Sprint(r))
				}
			}()
			component.TopologicalSort(steps)
			return nil
		}()
		if err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}
