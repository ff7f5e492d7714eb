package policy

import (
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// Reach is what a user's grants of execute for one function allow the calls that rely on them.
type Reach struct {
	// User may execute any function on the keys of those grants. It may read and write these keys, and also has the real
	// user's own access to data.
	User *User
	// ConfinedBy is a grant because of which the calls have only the permissions of User; nil: there is none.
	ConfinedBy *api.Grant
}

// Reach returns what the calls of a function may do for the user.
func (u *User) Reach(function string) *Reach {
	if r, known := u.reaches.Load(function); known {
		return r.(*Reach)
	}

	executable := u.Executable(function)
	grants := slices.DeleteFunc(slices.Clone(u.Grants), func(g api.Grant) bool { return g.Permission == api.PermissionExecute })
	r := new(Reach)
	for _, g := range executable {
		grants = append(grants, api.Grant{Permission: api.PermissionExecute, Function: "*", Keyspace: g.Keyspace, Prefix: g.Prefix})
		if len(g.Prefix) > 0 {
			r.ConfinedBy = &g
		} else if g.Argument != nil {
			continue // it must not open its keyspace to calls with other arguments
		}
		for _, p := range []api.Permission{api.PermissionRead, api.PermissionWrite} {
			grants = append(grants, api.Grant{Permission: p, Keyspace: g.Keyspace, Prefix: g.Prefix})
		}
	}

	// An app confines its calls by its own declarations (rule U30).
	_, _, inApp := appfmt.Split(function)
	if inApp || slices.ContainsFunc(executable, func(g api.Grant) bool { return g.Unconfined }) {
		r.ConfinedBy = nil
	}
	r.User = newUser(&authpb.User{Name: u.Name, Grants: lists.Map(grants, api.GrantToProto)})
	u.reaches.Store(function, r)
	return r
}
