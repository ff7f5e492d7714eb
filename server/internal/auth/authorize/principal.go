package authorize

import (
	"context"
	"fmt"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

// Principal is the user for whom a procedure runs, with the grants that it had when the request began.
type Principal struct {
	Name string // empty in a cluster without permissions, and if the call has no user
	c    *Checker
	user *policy.User // nil: there is no such user
	all  bool         // it may do everything

	confinement Confinement // is set if user stands for the reach of a confined call
}

// Principal returns the user that an owner names (share.Claimant).
func (c *Checker) Principal(owner string) Principal {
	switch p := c.Authority.Policy(); {
	case p != nil && !p.Enabled():
		return Principal{all: true}
	case strings.HasPrefix(owner, policy.NodePrefix): // rule U7
		return Principal{Name: owner, all: true}
	case p == nil || !share.IsUser(owner):
		return Principal{}
	default:
		u := p.User(owner)
		return Principal{Name: owner, c: c, user: u, all: u != nil && u.Admin()}
	}
}

// owner returns the user whose grants limit what it has created. Without an error, nil says that none do.
func (c *Checker) owner(name string) (*policy.User, error) {
	switch p := c.Principal(name); {
	case p.all || !share.IsUser(name):
		return nil, nil
	case p.c == nil:
		return nil, auth.ErrNoPolicy
	case p.user == nil:
		const cure = "to let its work continue, create that user again with the grants that the work needs"
		return nil, &api.DeniedError{User: name, Reason: fmt.Sprintf("the owner, user %q, does not exist; %s", name, cure)}
	default:
		return p.user, nil
	}
}

// Restrict returns a transaction that passes on only the accesses that the user could make as a client. If the node does
// not know a keyspace, it calls refetch, whose error fails the access.
//
// Rule U26: AsCaller checks each access against the caller's grants.
// The node that has authenticated a call sets its caller, whatever the client has sent. Each access of the procedure is
// checked before it reaches the transaction, at home and in the loop. A call without a user can access nothing. While
// the active version has the option, only an administrator can choose a version without it.
//
// Without it: a user names its own tenant in the home key and another one in the argument, and sells that tenant's seats.
//
// Also enforced in server/internal/dispatch/dispatch.go (dispatch) and server/internal/compute/procedure/call.go (runOn).
//
// Tests: TestU26…, in internal/suites.
func (p Principal) Restrict(ctx context.Context, tx fulltx.Tx, refetch func(context.Context) error) fulltx.Tx {
	if p.all {
		return tx
	}
	t := &grantHooks{s: scope{Checker: p.c, user: p.user, fetched: true}, refetch: func() error { return refetch(ctx) }}
	t.confinement = p.confinement
	t.tx = fulltx.Wrap(tx, t)
	return &t.tx
}

// grantHooks checks each access against a user's grants.
type grantHooks struct {
	tx      fulltx.Wrapper // is here to save an allocation
	s       scope          // keeps the first refusal
	refetch func() error
	last    policy.Keyspace // of the last access

	confinement Confinement
}

var errNoUser = &api.DeniedError{Reason: "the procedure runs with its caller's grants, but the call was not made by a user who exists"}

// in makes a keyspace the last one, and reports whether the access can be checked.
func (t *grantHooks) in(keyspace string) bool {
	if t.s.user == nil {
		t.s.fail(errNoUser)
	}
	if t.s.err != nil || keyspace == t.last.Name && keyspace != "" {
		return t.s.err == nil
	}
	k, known := t.s.Map.Keyspace(keyspace)
	if !known {
		t.s.fail(t.refetch())
		if k, known = t.s.Map.Keyspace(keyspace); !known {
			t.s.fail(&api.KeyspaceNotFoundError{Name: keyspace})
		}
	}
	t.last = policy.Keyspace{Name: keyspace, Layout: message.Layout(k)}
	return t.s.err == nil
}

func (t *grantHooks) Before(a *fulltx.Access) error { return t.confinement.explain(a.Each(t.check)) }

func (t *grantHooks) After(_ *fulltx.Access, err error) error { return err }

// check checks and amends an access to one key or span.
func (t *grantHooks) check(a *fulltx.Access) error {
	if a.Kind == fulltx.ReadNext || !t.in(a.Keyspace) {
		return t.s.err
	}
	switch a.Kind {
	case fulltx.Read:
		key := t.last.Encode(a.Key)
		t.s.key(api.PermissionRead, key, "")
		// Only a key that the user may write is reserved, so that a reader cannot hold up the writers.
		a.Reserve = a.Reserve && t.s.allowsKey(api.PermissionWrite, key)
	case fulltx.ReadSpan:
		if global, ok := t.last.OrderedSpan(a.Key, a.End); !ok {
			t.s.span(api.PermissionRead, t.last.All(), "")
		} else if !global.Empty() {
			t.s.span(api.PermissionRead, global, "")
		}
	case fulltx.Write:
		t.s.key(api.PermissionWrite, t.last.Encode(a.Key), "")
	case fulltx.Add:
		t.s.add(t.last.Encode(a.Key))
	case fulltx.Send:
		t.s.execute(invocation{function: a.Function, argument: &a.Value}, t.last.GroupSpan(a.Key)) // a grant may replace the argument
	default:
		t.s.fail(fulltx.ErrUnknownKind)
	}
	return t.s.err
}
