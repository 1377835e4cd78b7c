package resource

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

func wantedAccess() EtcdAccess {
	return EtcdAccess{
		Enabled: true, Own: "kinstall",
		Users: map[string]string{"root": "root", "kinstall": "root", "flannel": "flannel", "health": "health"},
		Roles: map[string][]fact.EtcdGrant{
			"root": nil, "health": {{Mode: "read", Key: "health"}},
			"flannel": {{Mode: "readwrite", Key: "/coreos.com/network/", End: "/coreos.com/network0"}},
		},
	}
}

// asWanted returns etcd's access control in the desired state.
func asWanted() fact.EtcdAccess {
	wanted := wantedAccess()
	found := fact.EtcdAccess{Enabled: true, Users: map[string][]string{}, Roles: wanted.Roles}
	for user, role := range wanted.Users {
		found.Users[user] = []string{role}
	}
	return found
}

func accessFacts(found fact.EtcdAccess) fact.Set {
	set := fact.NewSet(fact.Host{})
	set.Put(fact.Key{Kind: fact.KindEtcdAccess}, found)
	return set
}

func TestEtcdAccessDiff(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*fact.EtcdAccess)
		off    bool
		action Action
		fields string
	}{
		{name: "as wanted", change: func(*fact.EtcdAccess) {}, action: NoOp},
		{name: "an etcd of before", change: func(f *fact.EtcdAccess) { *f = fact.EtcdAccess{} }, action: Create,
			fields: "authentication: off → on; role flannel:  → readwrite /coreos.com/network/*; role health:  → read health; role root:  → everything; user flannel:  → flannel; user health:  → health; user kinstall:  → root; user root:  → root"},
		{name: "killed before etcd was told", change: func(f *fact.EtcdAccess) { f.Enabled = false }, action: Update, fields: "authentication: off → on"},
		{name: "killed between users", change: func(f *fact.EtcdAccess) { f.Enabled = false; delete(f.Users, "kinstall"); f.Users["flannel"] = nil }, action: Update,
			fields: "authentication: off → on; user flannel: no role → flannel; user kinstall:  → root"},
		{name: "flannel may read everything", change: func(f *fact.EtcdAccess) { f.Users["flannel"] = []string{"flannel", "root"} }, action: Update,
			fields: "user flannel: flannel, root → flannel"},
		{name: "a role grew", change: func(f *fact.EtcdAccess) {
			f.Roles["flannel"] = append(slices.Clone(f.Roles["flannel"]), fact.EtcdGrant{Mode: "read", Key: "/registry/", End: "/registry0"})
		}, action: Update, fields: "role flannel: read /registry/*, readwrite /coreos.com/network/* → readwrite /coreos.com/network/*"},
		{name: "a role shrank", change: func(f *fact.EtcdAccess) {
			f.Roles["flannel"] = []fact.EtcdGrant{{Mode: "read", Key: "/coreos.com/network/", End: "/coreos.com/network0"}}
		}, action: Update, fields: "role flannel: read /coreos.com/network/* → readwrite /coreos.com/network/*"},
		{name: "a stranger", change: func(f *fact.EtcdAccess) { f.Users["mallory"] = []string{"root"} }, action: Update, fields: "user mallory: root → "},
		{name: "turned off", change: func(*fact.EtcdAccess) {}, off: true, action: Update,
			fields: "authentication: on → off; role flannel: readwrite /coreos.com/network/* → ; role health: read health → ; role root: everything → ; user flannel: flannel → ; user health: health → ; user kinstall: root → ; user root: root → "},
		{name: "off as wanted", change: func(f *fact.EtcdAccess) { *f = fact.EtcdAccess{} }, off: true, action: NoOp},
	} {
		t.Run(tt.name, func(t *testing.T) {
			wanted, found := wantedAccess(), asWanted()
			if tt.off {
				wanted = EtcdAccess{Own: "kinstall"}
			}
			tt.change(&found)
			change, err := wanted.Diff(accessFacts(found))
			if err != nil {
				t.Fatal(err)
			}
			var fields []string
			for _, f := range change.Fields {
				fields = append(fields, f.Name+": "+f.Before+" → "+f.After)
			}
			if change.Action != tt.action || strings.Join(fields, "; ") != tt.fields {
				t.Errorf("%s, %s", change.Action, strings.Join(fields, "; "))
			}
			if steps := wanted.Steps(found); (len(steps) == 0) != (change.Action == NoOp) {
				t.Errorf("%s takes %v", change.Action, steps)
			}
			if change.Action != NoOp && len(change.Reasons) == 0 {
				t.Error("no reason is given")
			}
		})
	}
	if change, err := wantedAccess().Diff(fact.NewSet(fact.Host{})); err != nil || change.Action != Deferred {
		t.Errorf("without etcd: %v, %v", change, err)
	}
}

// If an apply is killed after any number of requests to etcd, kinstall does not lose its own
// access. The next apply sends the remaining requests.
func TestEtcdAccessInterrupted(t *testing.T) {
	wanted := wantedAccess()
	starts := map[string]fact.EtcdAccess{"an etcd of before": {}, "a stranger": asWanted(), "a lost role": asWanted()}
	starts["a stranger"].Users["mallory"] = []string{"root"}
	starts["a lost role"].Users["kinstall"] = []string{"health"}
	for name, start := range starts {
		steps := wanted.Steps(start)
		for n := range len(steps) + 1 {
			found := carryOut(start, steps[:n])
			if found.Enabled && !start.Enabled && wanted.Locked(found) != "" {
				t.Errorf("%s, killed after %d requests: %s", name, n, wanted.Locked(found))
			}
			found = carryOut(found, wanted.Steps(found))
			if diff := cmp.Diff(asWanted(), found); diff != "" {
				t.Errorf("%s, killed after %d requests (-want +got):\n%s", name, n, diff)
			}
		}
	}
	found := carryOut(asWanted(), (EtcdAccess{}).Steps(asWanted()))
	if found.Enabled || len(found.Users)+len(found.Roles) != 0 {
		t.Errorf("after disabling authentication: %v", found)
	}
	if first := (EtcdAccess{}).Steps(asWanted())[0]; first.Action != EtcdAuthDisable {
		t.Errorf("users are taken away while etcd asks for them: %v", first)
	}
}

func TestEtcdAccessDetectsLockout(t *testing.T) {
	for _, user := range []string{"root", "kinstall"} {
		found := asWanted()
		found.Users[user] = []string{"health"}
		if why := wantedAccess().Locked(found); !strings.Contains(why, user) {
			t.Errorf("%s without the root role: %q", user, why)
		}
	}
	if why := wantedAccess().Locked(asWanted()); why != "" {
		t.Error(why)
	}
}

// carryOut simulates etcd. It applies the requests to the given users and roles, and returns the
// result.
func carryOut(before fact.EtcdAccess, steps []EtcdAccessStep) fact.EtcdAccess {
	found := fact.EtcdAccess{Enabled: before.Enabled, Users: map[string][]string{}, Roles: map[string][]fact.EtcdGrant{}}
	for user, roles := range before.Users {
		found.Users[user] = slices.Clone(roles)
	}
	for role, grants := range before.Roles {
		found.Roles[role] = slices.Clone(grants)
	}
	for _, s := range steps {
		switch s.Action {
		case EtcdRoleAdd:
			found.Roles[s.Role] = nil
		case EtcdRoleGrant:
			found.Roles[s.Role] = append(slices.DeleteFunc(found.Roles[s.Role], s.Grant.SameKeys), s.Grant)
		case EtcdRoleRevoke:
			found.Roles[s.Role] = slices.DeleteFunc(found.Roles[s.Role], s.Grant.SameKeys)
		case EtcdRoleDelete:
			delete(found.Roles, s.Role)
		case EtcdUserAdd:
			found.Users[s.User] = nil
		case EtcdUserGrant:
			found.Users[s.User] = append(found.Users[s.User], s.Role)
		case EtcdUserRevoke:
			found.Users[s.User] = slices.DeleteFunc(found.Users[s.User], func(role string) bool { return role == s.Role })
		case EtcdUserDelete:
			delete(found.Users, s.User)
		case EtcdAuthEnable, EtcdAuthDisable:
			found.Enabled = s.Action == EtcdAuthEnable
		}
	}
	return found
}
