package pipeline

import (
	"context"
	"maps"
	"os"
	"slices"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/addon"
)

// prepareStatus is like prepare, but needs only pki/. It leaves out the add-ons that it can't read, and
// uses placeholders for other inputs. Its plan must not be applied.
func prepareStatus(ctx context.Context, inv *inventory.Inventory, lock *inventory.Lock, secret Passphrase) (*Prepared, hcl.Diagnostics, error) {
	pkiStore, err := openPKI(inv, secret)
	if err != nil {
		return nil, nil, err
	}
	var unread []string
	if _, err := os.Stat(inventory.LockPath(inv.Path)); err != nil { // the hosts' subnets and default versions are unknown
		unread = append(unread, NameFrom(inv.Dir, inventory.LockPath(inv.Path)))
	}
	digests := map[string]string{}
	for _, r := range plan.Releases(inv) {
		if lock.Artifacts[r.Location] == "" || !r.Pinned() {
			digests[r.Location] = resource.SHA256(nil)
		}
	}
	if _, found, err := Releases(ctx, inv, lock); err != nil {
		unread = append(unread, "the digests of some downloads")
		maps.Copy(digests, found)
	} else {
		digests = found
	}
	files, charts, omitted := map[string][]byte{}, map[string]*addon.Chart{}, map[string]bool{}
	for _, path := range plan.OperatorFiles(inv) {
		if files[path], err = readOperatorFile(ctx, inv, path, charts); err == nil {
			continue
		}
		name := NameFrom(inv.Dir, path)
		for _, a := range inv.Addons {
			if slices.Contains(a.Manifests, path) || path == plan.Rendered(a) {
				name, omitted[a.Name] = "the add-on "+a.Name, true
			}
		}
		files[path], unread = plan.Unread(nil), append(unread, name)
	}
	inv.Addons = slices.DeleteFunc(inv.Addons, func(a *inventory.Addon) bool { return omitted[a.Name] })
	for _, a := range inv.Addons {
		a.After = slices.DeleteFunc(a.After, func(name string) bool { return omitted[name] })
	}
	p, diags, err := compile(inv, plan.ProposeLock(inv, *lock, digests), pkiStore, nil, files, charts)
	if p != nil {
		p.Unread = slices.Compact(unread)
	}
	return p, diags, err
}
