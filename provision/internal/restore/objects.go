package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// An identity names an object or a Helm release, whatever its API version.
type identity struct{ group, kind, namespace, name string }

func identityOf(id resource.ID) identity {
	o, ok := resource.ParseObjectID(id)
	if !ok {
		return identity{name: string(id)}
	}
	if resource.ClusterScoped(o.Group(), o.Kind) {
		o.Namespace = ""
	}
	return identity{o.Group(), o.Kind, cmp.Or(o.Namespace, metav1.NamespaceDefault), o.Name}
}

// recordsOf returns the records that make the next plan delete what was found. They are those of an
// add-on, so that the plan keeps namespaces and volumes, and announces any loss of data.
func recordsOf(found cluster.Applied) map[resource.ID]fact.Record {
	records := map[resource.ID]fact.Record{}
	for _, o := range found.Objects {
		if o.Addon = true; !strings.HasPrefix(o.Name, formerAdministrator) {
			records[o.ID()] = o.Remembered()
		}
	}
	for _, r := range found.Releases {
		records[r.ID()] = r.Remembered("")
	}
	return records
}

// readUnmanaged returns the value of fact.Restore.Unmanaged.
func (ap *Appliers) readUnmanaged(ctx context.Context) (ids []string) {
	wanted, _ := ap.known()
	_ = ap.Patch(ctx, func(ctx context.Context, c *cluster.Client) error {
		if _, err := c.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{}); err != nil {
			return err // without the retries of Applied
		}
		found, err := c.Applied(ctx)
		if err == nil {
			ids = append([]string{}, found.Unread...)
			for _, o := range found.Objects {
				if strings.HasPrefix(o.Name, formerAdministrator) {
					ids = append(ids, string(o.ID()))
				}
			}
			for _, id := range slices.AppendSeq(found.Foreign, maps.Keys(recordsOf(found))) {
				if !wanted[identityOf(id)] {
					ids = append(ids, string(id))
				}
			}
		}
		return err
	})
	return ids
}

// sortOut deals with kinstall's objects and releases that the inventory no longer has.
func (ap *Appliers) sortOut(ctx context.Context, handedOver bool) error {
	ctx, cancel := ap.Fleet.WithTimeout(ctx, step.GateTimeout)
	defer cancel()
	c, err := ap.API(ctx)
	if err != nil {
		return err
	}
	found, err := c.Applied(ctx)
	if err != nil {
		return err
	}
	wanted, recorded := ap.known()
	records, returned := recordsOf(found), map[identity]bool{}
	uncertain := slices.DeleteFunc(slices.Clone(found.Foreign), func(id resource.ID) bool { // such as a release that `helm rollback` has touched
		return id.Kind() != resource.KindRelease || wanted[identityOf(id)] || ap.unmanaged == nil || slices.Contains(ap.unmanaged, string(id))
	})
	for id := range records {
		switch key := identityOf(id); {
		case wanted[key]:
		case key.kind == "CustomResourceDefinition" && (recorded[key] || ap.unmanaged == nil): // it may be a current chart's
		case recorded[key], key.kind == "ClusterRoleBinding" && strings.HasPrefix(key.name, "kinstall:"):
			returned[key] = true
		case slices.ContainsFunc(ap.unmanaged, func(other string) bool { return identityOf(resource.ID(other)) == key }): // it was handed over, or kept when its add-on was removed
		case handedOver && (ap.unmanaged == nil || slices.Contains(ap.unmanaged, key.kind)):
			uncertain = append(uncertain, id)
		default:
			returned[key] = true
		}
	}
	revoked, err := endAccess(ctx, c, returned, wanted)
	ap.name("Deleted the access that belongs to no administrator or add-on of the inventory: %s", revoked)
	if err = errors.Join(err, ap.forgetAgain(ctx, c)); err != nil {
		return err
	}
	ap.recordFormerAdministrators(ctx, revoked, found.Objects)
	maps.DeleteFunc(records, func(id resource.ID, _ fact.Record) bool {
		return !returned[identityOf(id)] || slices.Contains(revoked, id)
	})
	ap.name("In the backup, but not in the inventory: %s. The next plan treats them as removed; add to the inventory what must stay", slices.Collect(maps.Keys(records)))
	ap.name("Warning: not in the inventory, and left alone, because they may have another owner: %s. Delete those that nobody owns", uncertain)
	if len(found.Unread) > 0 {
		ap.Fleet.Options.Log("Warning: can't check whether objects of these kinds came back: " + strings.Join(found.Unread, ", "))
	}
	maps.DeleteFunc(records, func(id resource.ID, _ fact.Record) bool { return recorded[identityOf(id)] })
	return ap.Claim(ctx, records)
}

// known returns what the inventory has or leaves to another owner, and what the state files list.
func (ap *Appliers) known() (wanted, recorded map[identity]bool) {
	wanted, recorded = map[identity]bool{}, map[identity]bool{}
	for _, s := range ap.Delta.Plan.Steps {
		if s.Host == plan.Cluster {
			wanted[identityOf(s.Resource.ID())] = true
		}
	}
	for _, host := range ap.Fleet.HostsWith(inventory.RoleMaster) {
		for id, record := range ap.Facts(host).Host.State.Resources {
			key := identityOf(resource.ID(id))
			recorded[key] = true
			wanted[key] = wanted[key] || slices.ContainsFunc(ap.Fleet.Inventory.RemovedAddons, func(a *inventory.RemovedAddon) bool { return a.Name == record.Addon })
		}
	}
	return wanted, recorded
}

// name logs a list of objects and releases, unless it is empty.
func (ap *Appliers) name(format string, ids []resource.ID) {
	var titles []string
	for _, id := range ids {
		if o, ok := resource.ParseObjectID(id); ok {
			titles = append(titles, o.Title())
		} else {
			titles = append(titles, "Helm release "+id.Name())
		}
	}
	if slices.Sort(titles); len(titles) > 0 {
		ap.Fleet.Options.Log(fmt.Sprintf(format, strings.Join(titles, ", ")))
	}
}
