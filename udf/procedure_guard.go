package udf

import (
	"cmp"
	"time"

	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/shape"
)

// ProcedureGuard is the Guard of one run of a procedure. It enforces the procedure's keyspaces, prefixes and limits, and
// fails all accesses after the first error or after End. It is safe for concurrent use.
//
// It has the methods of [txn.Tx], [txn.Writer] and [txn.Sender]: Get, GetForUpdate, GetMany, Scan, Expiry, Put, Add,
// Delete, Write and Send. A scan must lie within one of the prefixes. GetForUpdate also requires permission to write the
// key, because it delays other writers. A message counts as written in its keyspace.
//
// Invariant: I13. A denied access never reaches the transaction.
type ProcedureGuard struct {
	*wrapper `yaml:"-"` // YAML encoders panic on a private embedded field

	rules Guard        // checks prefixes and limits; it has no store
	undo  *undolog.Log // a pointer like wrapper, so that the type stays comparable

	failed error // the wrapper's mutex guards this field and those below
	// waited is the time spent in the transaction, and entered is when the current access began. They are kept only if
	// timed is set, because a guest has fuel instead, and two readings of the clock cost more than the checks.
	timed   bool
	waited  time.Duration
	entered time.Time
}

type wrapper = fulltx.Wrapper // keeps the embedded field private

// NewProcedureGuard returns a guard for a transaction. The limits are those of NewGuard.
func NewProcedureGuard(function string, can *Capabilities, tx txn.Tx, maxReads, maxWrites uint64) *ProcedureGuard {
	g := new(guardHooks)
	g.tx = fulltx.Wrap(tx, g)
	g.wrapper = &g.tx
	g.rules = NewGuard(function, can, nil, nil, maxReads, maxWrites)
	g.undo = &g.log
	return &g.ProcedureGuard
}

// UndoLog lets the scans of tables ignore the writes of their loops. Only package table needs it.
func (g *ProcedureGuard) UndoLog() *undolog.Log { return g.undo }

// End waits for an access in progress, makes later ones fail, and returns the first error of the run.
func (g *ProcedureGuard) End() error {
	fulltx.Mutex(g.wrapper).Lock()
	defer fulltx.Mutex(g.wrapper).Unlock()
	failed := g.failed
	g.failed = errCallEnded
	return failed
}

// guardHooks keeps the hooks out of the guard's public methods.
type guardHooks struct {
	ProcedureGuard
	// These are here to save their allocations.
	tx  fulltx.Wrapper
	log undolog.Log
}

func (g *guardHooks) Before(a *fulltx.Access) error {
	if g.failed == nil {
		g.failed = a.Each(g.admit)
	}
	if g.timed && g.failed == nil {
		g.entered = time.Now()
	}
	return g.failed
}

// After is never called after End, so waited can then be read without the lock.
func (g *guardHooks) After(a *fulltx.Access, err error) error {
	if err != nil {
		g.failed = g.locate(err, a)
	} else if a.Kind == fulltx.Read || a.Kind == fulltx.ReadNext {
		g.failed = g.rules.count("read", &g.rules.reads, g.rules.maxReads, a.Size())
	}
	if g.timed {
		g.waited += time.Since(g.entered)
	}
	return g.failed
}

// admit checks an access to one key or span, and counts what it writes. A denied keyspace takes precedence.
func (g *ProcedureGuard) admit(a *fulltx.Access) error {
	switch a.Kind {
	case fulltx.Read:
		if err := g.mayAccess("read", a.Keyspace, a.Key, g.rules.can.Reads); err != nil || !a.Reserve {
			return err
		}
		return g.mayAccess("write", a.Keyspace, a.Key, g.rules.can.Writes)
	case fulltx.ReadSpan:
		return cmp.Or(g.mayUse("read", a.Keyspace), deniedIn(a.Keyspace, g.rules.CheckSpan(Span{Start: a.Key, End: a.End})))
	case fulltx.ReadNext:
		return nil
	case fulltx.Write:
		return cmp.Or(g.mayUse("write", a.Keyspace), deniedIn(a.Keyspace, g.rules.mayWrite(a.Key, len(a.Value))))
	case fulltx.Add:
		return cmp.Or(g.mayUse("write", a.Keyspace), deniedIn(a.Keyspace, g.rules.mayWrite(a.Key, shape.AddBytes)))
	case fulltx.Send:
		return cmp.Or(g.mayUse("write", a.Keyspace), g.rules.maySend(a.Function, a.Size()))
	}
	return fulltx.ErrUnknownKind
}

func (g *ProcedureGuard) mayAccess(action, keyspace string, key []byte, prefixes shape.Access) error {
	if err := g.mayUse(action, keyspace); err != nil {
		return err
	}
	if !prefixes.Allows(key) {
		return deniedIn(keyspace, denied(g.rules.function, action, key, prefixes))
	}
	return nil
}

// mayUse checks that the procedure has declared a keyspace for an action, which is "read" or "write".
func (g *ProcedureGuard) mayUse(action, keyspace string) error {
	applies := func(k shape.Keyspace) bool { return action == "read" || !k.ReadOnly }
	for _, k := range g.rules.can.Keyspaces {
		if applies(k) && k.Matches(keyspace) {
			return nil
		}
	}
	var allowed shape.Access
	for _, k := range g.rules.can.Keyspaces {
		if applies(k) {
			allowed.Prefixes = append(allowed.Prefixes, k.Name)
		}
	}
	return denied(g.rules.function, action+" keyspace", []byte(keyspace), allowed)
}

// sealingTx is the transaction of a native procedure or view. It implements tables.Sealer.
type sealingTx struct {
	*ProcedureGuard
	cursors callctx.Cursors
}

func (t *sealingTx) SealCursor(plain string) (string, error) {
	return t.note(t.cursors.SealCursor(plain))
}

func (t *sealingTx) OpenCursor(sealed string) (string, error) {
	return t.note(t.cursors.OpenCursor(sealed))
}

// note makes an error end the run, like one of the transaction.
func (t *sealingTx) note(cursor string, err error) (string, error) {
	fulltx.Mutex(t.wrapper).Lock()
	defer fulltx.Mutex(t.wrapper).Unlock()
	t.failed = cmp.Or(t.failed, err)
	return cursor, t.failed
}
