package authorize

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/txn"
)

// Principal is the user for whom a procedure runs, with the grants that it had when the request began.
type Principal struct {
	Name string // empty in a cluster without permissions, and if the call has no user
	c    *Checker
	user *policy.User // nil: there is no such user
	all  bool         // it may do everything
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

// Restrict returns a transaction that passes on only the accesses that the user could make as a client. If the node does
// not know a keyspace, it calls refetch, whose error fails the access. It is not safe for concurrent use.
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
	return &restrictedTx{tx: tx, s: scope{Checker: p.c, user: p.user, fetched: true}, refetch: func() error { return refetch(ctx) }}
}

// restrictedTx does not embed its transaction, so that a new method cannot bypass the checks.
type restrictedTx struct {
	tx      fulltx.Tx
	s       scope // keeps the first refusal
	refetch func() error
	last    policy.Keyspace // of the last access
}

var errNoUser = &api.DeniedError{Reason: "the procedure runs with its caller's grants, but the call was not made by a user who exists"}

// in makes a keyspace the last one, and reports whether the access can be checked.
func (t *restrictedTx) in(keyspace string) bool {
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

func (t *restrictedTx) need(p api.Permission, keyspace string, key []byte) error {
	if t.in(keyspace) {
		t.s.key(p, t.last.Encode(key), "")
	}
	return t.s.err
}

func (t *restrictedTx) Get(keyspace string, key []byte) ([]byte, bool, error) {
	if err := t.need(api.PermissionRead, keyspace, key); err != nil {
		return nil, false, err
	}
	return t.tx.Get(keyspace, key)
}

// GetForUpdate reserves only a key that the user may write, so that a reader cannot hold up the writers.
func (t *restrictedTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	if t.need(api.PermissionRead, keyspace, key) != nil || !t.s.allowsKey(api.PermissionWrite, t.last.Encode(key)) {
		return t.Get(keyspace, key)
	}
	return t.tx.GetForUpdate(keyspace, key)
}

func (t *restrictedTx) GetMany(wanted ...txn.Key) ([][]byte, error) {
	for _, k := range wanted {
		if err := t.need(api.PermissionRead, k.Keyspace, k.Key); err != nil {
			return nil, err
		}
	}
	return t.tx.GetMany(wanted...)
}

func (t *restrictedTx) Expiry(keyspace string, key []byte) (time.Time, error) {
	if err := t.need(api.PermissionRead, keyspace, key); err != nil {
		return time.Time{}, err
	}
	return t.tx.Expiry(keyspace, key)
}

func (t *restrictedTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	if t.in(keyspace) {
		if global, ok := t.last.OrderedSpan(span.Start, span.End); !ok {
			t.s.span(api.PermissionRead, t.last.All(), "")
		} else if !global.Empty() {
			t.s.span(api.PermissionRead, global, "")
		}
	}
	if err := t.s.err; err != nil {
		return func(yield func(txn.Record, error) bool) { yield(txn.Record{}, err) }
	}
	return t.tx.Scan(keyspace, span)
}

func (t *restrictedTx) Put(keyspace string, key, value []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Value: value})
}

func (t *restrictedTx) Delete(keyspace string, key []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Delete: true})
}

func (t *restrictedTx) Write(w txn.Write) error {
	if err := t.need(api.PermissionWrite, w.Keyspace, w.Key); err != nil {
		return err
	}
	return t.tx.Write(w)
}

func (t *restrictedTx) Add(keyspace string, key []byte, n int64) error {
	if t.in(keyspace) {
		t.s.add(t.last.Encode(key))
	}
	if t.s.err != nil {
		return t.s.err
	}
	return t.tx.Add(keyspace, key, n)
}

func (t *restrictedTx) Send(m txn.Message) error {
	if t.in(m.Keyspace) {
		t.s.execute(invocation{function: m.Function, argument: &m.Argument}, t.last.GroupSpan(m.Key))
	}
	if t.s.err != nil {
		return t.s.err
	}
	return t.tx.Send(m)
}
