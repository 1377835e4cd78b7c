package inventory

import (
	"slices"

	"github.com/zclconf/go-cty/cty"
)

// roleControlPlane is the recommended spelling of RoleMaster. It occurs only in inventory files.
const roleControlPlane = "control-plane"

// roleList returns the attribute type for a list of roles. It stores the role "control-plane" as
// RoleMaster, so that both spellings give the same plan, the same fingerprints and the same files
// on hosts.
func roleList() kind {
	k := list("roles", oneOf(RoleEtcd, roleControlPlane, RoleMaster, RoleWorker, RoleContainer), false)
	store := k.set
	k.set = func(e env, v cty.Value, dst any) []*problem {
		problems := store(e, v, dst)
		roles := dst.(*[]string)
		if i := slices.Index(*roles, roleControlPlane); i >= 0 {
			(*roles)[i] = RoleMaster
		}
		slices.Sort(*roles)
		*roles = slices.Compact(*roles)
		return problems
	}
	return k
}
