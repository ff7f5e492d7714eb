package authorize

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

// Confinement is what the origin of a call allows. The zero value allows all that the function declares.
//
// Rule U33: A grant of execute on a prefix confines a call.
// Calls, tasks, messages and the steps of jobs have an origin: the user who has asked for them, and the function. Before
// each run, the node checks that the user's current grants for that function still cover the key. If one of them has a
// prefix and none is unconfined, each access is checked too, and the messages of the call inherit its origin. The messages
// of other calls have no origin, because they are a part of what the function's author has decided.
//
// Without it: a user names its own tenant in the home key and another in the argument, and gets that tenant's balance.
//
// Also enforced in server/internal/compute/functions/origin.go.
//
// Tests: in internal/suites/permissions, TestU33….
type Confinement struct {
	c     *Checker
	reach *policy.Reach
}

// Confine returns the confinement of a call, or an error if its origin does not allow it to run. key is global, and is
// empty for a view without a home.
func (c *Checker) Confine(o *locuspb.Origin, function string, key []byte) (Confinement, error) {
	if o == nil {
		return Confinement{}, nil
	}
	u, err := c.owner(o.User)
	if u == nil {
		return Confinement{}, err
	}

	to := Confinement{c, u.Reach(o.Function)}
	s := scope{Checker: c, user: to.reach.User, fetched: true}
	if len(key) > 0 {
		s.execute(invocation{function: function}, s.groupOf(key))
	}
	return to, to.explain(s.err)
}

// CheckOrigin implements functions.OriginCheck.
func (c *Checker) CheckOrigin(o *locuspb.Origin, function string, key []byte) (confined bool, err error) {
	to, err := c.Confine(o, function, key)
	return to.Confines(), err
}

// Confines reports whether the call is limited to less than its function declares.
func (to Confinement) Confines() bool { return to.reach != nil && to.reach.ConfinedBy != nil }

// Restrict is like Principal.Restrict. REQUIRES: to.Confines().
func (to Confinement) Restrict(ctx context.Context, tx fulltx.Tx, refetch func(context.Context) error) fulltx.Tx {
	return Principal{c: to.c, user: to.reach.User, confinement: to}.Restrict(ctx, tx, refetch)
}

// explain replaces a refusal of a confined call by one that names no key, because the function may have computed that
// from records that the user may not read.
func (to Confinement) explain(err error) error {
	if _, denied := err.(*api.DeniedError); !denied || !to.Confines() {
		return err
	}
	needs := *to.reach.ConfinedBy
	needs.Unconfined = true
	return &api.DeniedError{
		User: to.reach.User.Name, Needs: needs,
		Reason: "the call reaches beyond the keys of the user's grants; a grant of the same function on the other keys would also do",
	}
}
