package resource

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Names that have a special meaning in etcd
// (https://etcd.io/docs/v3.6/op-guide/authentication/rbac/).
const (
	// EtcdRootUser must exist and have the root role before authentication can be enabled.
	EtcdRootUser = "root"
	// EtcdRootRole has all permissions.
	EtcdRootRole = "root"
)

// EtcdAccess is the access control of the cluster's etcd: its users, its roles, and whether
// authentication is enabled. kinstall deletes any user or role that is not listed.
//
// A user name is the common name of a client certificate. Users have no passwords. A certificate
// without a matching user has no permissions.
type EtcdAccess struct {
	// Enabled turns on authentication. Without it, there are no users, and every certificate signed
	// by the etcd CA has full access.
	Enabled bool
	Users   map[string]string           // maps each user to its role
	Roles   map[string][]fact.EtcdGrant // maps each role to its permissions; the root role needs none
	// Own is the user that kinstall connects as. Authentication is enabled only after this user has
	// the root role.
	Own string
}

func (EtcdAccess) ID() ID { return NewID(KindEtcdAccess, "clients") }

func (EtcdAccess) Queries() []fact.Query { return []fact.Query{{Kind: fact.KindEtcdAccess}} }

// EtcdAccessStep is one request to etcd. Requests are ordered so that no authorized client loses
// access, even if the sequence is interrupted.
type EtcdAccessStep struct {
	Action EtcdAccessAction
	User   string
	Role   string
	Grant  fact.EtcdGrant
}

// EtcdAccessAction is what a request changes.
type EtcdAccessAction string

// The actions, named after the etcd API calls.
const (
	EtcdRoleAdd     EtcdAccessAction = "RoleAdd"
	EtcdRoleGrant   EtcdAccessAction = "RoleGrantPermission"
	EtcdUserAdd     EtcdAccessAction = "UserAdd"
	EtcdUserGrant   EtcdAccessAction = "UserGrantRole"
	EtcdUserRevoke  EtcdAccessAction = "UserRevokeRole"
	EtcdUserDelete  EtcdAccessAction = "UserDelete"
	EtcdRoleRevoke  EtcdAccessAction = "RoleRevokePermission"
	EtcdRoleDelete  EtcdAccessAction = "RoleDelete"
	EtcdAuthEnable  EtcdAccessAction = "AuthEnable"
	EtcdAuthDisable EtcdAccessAction = "AuthDisable"
)

// Steps returns the requests that change the observed access control to the desired state. The
// order is: disable authentication, add missing entries, remove extra entries, enable
// authentication.
func (a EtcdAccess) Steps(found fact.EtcdAccess) []EtcdAccessStep {
	var steps []EtcdAccessStep
	if found.Enabled && !a.Enabled {
		steps = append(steps, EtcdAccessStep{Action: EtcdAuthDisable})
	}
	steps = append(steps, a.missing(found)...)
	steps = append(steps, a.extra(found)...)
	if a.Enabled && !found.Enabled {
		steps = append(steps, EtcdAccessStep{Action: EtcdAuthEnable})
	}
	return steps
}

func (a EtcdAccess) missing(found fact.EtcdAccess) (steps []EtcdAccessStep) {
	for _, role := range slices.Sorted(maps.Keys(a.Roles)) {
		grants, there := found.Roles[role]
		if !there {
			steps = append(steps, EtcdAccessStep{Action: EtcdRoleAdd, Role: role})
		}
		for _, grant := range a.Roles[role] {
			if !slices.Contains(grants, grant) {
				steps = append(steps, EtcdAccessStep{Action: EtcdRoleGrant, Role: role, Grant: grant})
			}
		}
	}
	for _, user := range slices.Sorted(maps.Keys(a.Users)) {
		roles, there := found.Users[user]
		if !there {
			steps = append(steps, EtcdAccessStep{Action: EtcdUserAdd, User: user})
		}
		if role := a.Users[user]; !slices.Contains(roles, role) {
			steps = append(steps, EtcdAccessStep{Action: EtcdUserGrant, User: user, Role: role})
		}
	}
	return steps
}

func (a EtcdAccess) extra(found fact.EtcdAccess) (steps []EtcdAccessStep) {
	for _, user := range slices.Sorted(maps.Keys(found.Users)) {
		wanted, keeps := a.Users[user]
		if !keeps {
			steps = append(steps, EtcdAccessStep{Action: EtcdUserDelete, User: user})
			continue
		}
		for _, role := range found.Users[user] {
			if role != wanted {
				steps = append(steps, EtcdAccessStep{Action: EtcdUserRevoke, User: user, Role: role})
			}
		}
	}
	for _, role := range slices.Sorted(maps.Keys(found.Roles)) {
		wanted, keeps := a.Roles[role]
		if !keeps {
			steps = append(steps, EtcdAccessStep{Action: EtcdRoleDelete, Role: role})
			continue
		}
		for _, grant := range found.Roles[role] {
			// Don't revoke a permission if a desired permission covers the same keys. Granting the
			// desired one has already replaced it.
			if !slices.ContainsFunc(wanted, grant.SameKeys) {
				steps = append(steps, EtcdAccessStep{Action: EtcdRoleRevoke, Role: role, Grant: grant})
			}
		}
	}
	return steps
}

// Locked returns the reason why enabling authentication now would lock kinstall out, or "" if it is
// safe.
func (a EtcdAccess) Locked(found fact.EtcdAccess) string {
	for _, user := range []string{EtcdRootUser, a.Own} {
		if !slices.Contains(found.Users[user], EtcdRootRole) {
			return fmt.Sprintf("etcd's user %q does not have the role %q", user, EtcdRootRole)
		}
	}
	return ""
}

func (a EtcdAccess) Diff(facts fact.Set) (Change, error) {
	found, err := facts.EtcdAccess()
	change := Change{Action: NoOp}
	switch {
	case errors.Is(err, fact.ErrNotObserved):
		change.Action = Deferred
		change.because(Unknown, "etcd does not answer yet")
	case err != nil:
		return Change{}, err
	}
	if change.Fields = a.fields(found); change.Action == Deferred || len(change.Fields) == 0 {
		return change, nil
	}
	change.Action = Update
	switch {
	case a.Enabled && !found.Enabled && len(found.Users)+len(found.Roles) == 0:
		change.Action = Create
		change.because(Intent, "each client gets only the permissions that it needs")
	case a.Enabled && !found.Enabled:
		change.because(Unknown, "etcd's authentication is off: someone disabled it, or an apply ended before enabling it")
	case !a.Enabled:
		change.because(Intent, "every certificate signed by the etcd CA gets full access")
	default:
		change.because(Drift, "users or roles are not as planned")
	}
	return change, nil
}

// fields returns one field for each difference: authentication, a role or a user.
func (a EtcdAccess) fields(found fact.EtcdAccess) []Field {
	var fields []Field
	differ := func(name, before, after string) {
		if before != after {
			fields = append(fields, Field{Name: name, Before: before, After: after})
		}
	}
	onOff := map[bool]string{true: "on", false: "off"}
	differ("authentication", onOff[found.Enabled], onOff[a.Enabled])
	for _, role := range sortedKeys(a.Roles, found.Roles) {
		differ("role "+role, grantsText(found.Roles, role), grantsText(a.Roles, role))
	}
	for _, user := range sortedKeys(a.Users, found.Users) {
		before, after := "", ""
		if roles, there := found.Users[user]; there {
			before = cmp.Or(strings.Join(slices.Sorted(slices.Values(roles)), ", "), "no role")
		}
		if role, wanted := a.Users[user]; wanted {
			after = role
		}
		differ("user "+user, before, after)
	}
	return fields
}

func sortedKeys[A, B any](a map[string]A, b map[string]B) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// grantsText describes a role's permissions, or returns "" if the role does not exist.
func grantsText(roles map[string][]fact.EtcdGrant, role string) string {
	grants, there := roles[role]
	var texts []string
	for _, grant := range grants {
		texts = append(texts, grant.String())
	}
	slices.Sort(texts)
	switch {
	case !there:
		return ""
	case role == EtcdRootRole:
		return "everything"
	}
	return cmp.Or(strings.Join(texts, ", "), "nothing")
}
