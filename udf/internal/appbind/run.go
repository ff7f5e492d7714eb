package appbind

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Run is one run of a procedure or a view. It is the transaction for the guest's own accesses to keys, and Do runs the
// guest's operations.
//
// Rule U40: A function of an app reaches nothing outside its app, and a confined one nothing outside its partition.
// By itself, a guest can write only the counters that it declares, and can send no message. The host makes all other writes,
// and chooses the function and the home of each message. A confined function also reads definitions, and uses the app's
// queues and what it declares as shared. Its writes maintain global indexes, which it cannot read. It can call only
// functions that reach no more than it does.
//
// Without it: a team's procedure sends a message to locus.do, which runs with the grants of an administrator who calls it.
//
// Tests: TestU40….
type Run struct {
	fulltx.Wrapper
	b         *Binding
	partition []byte // of the home; nil if that is no tuple
}

// Begin starts a run whose home is any key of a partition.
func (b *Binding) Begin(tx txn.Tx, home []byte) *Run {
	r := &Run{b: b}
	r.Wrapper = fulltx.Wrap(tx, r)
	if partition, _, ok := tuple.Cut(home, 1); ok {
		r.partition = partition
	}
	return r
}

// Before implements fulltx.Hooks. It resolves the keyspaces of an access, and checks it.
func (r *Run) Before(a *fulltx.Access) error {
	a.Keyspace, a.Keys = appfmt.Resolve(r.b.app, a.Keyspace), slices.Clone(a.Keys)
	for i, k := range a.Keys {
		a.Keys[i].Keyspace = appfmt.Resolve(r.b.app, k.Keyspace)
	}
	return a.Each(r.admit)
}

// After implements fulltx.Hooks.
func (r *Run) After(_ *fulltx.Access, err error) error { return err }

func (r *Run) admit(a *fulltx.Access) error {
	switch {
	case a.Kind == fulltx.Send:
		return denied("a function of an app cannot send messages; make a later call instead")
	case a.Keyspace != r.b.app:
		return denied("the keyspace %.64q is not that of its app", a.Keyspace)
	case slices.ContainsFunc(r.b.counters, func(prefix []byte) bool { return within(a, prefix) }):
		return nil
	case reads(a) && (!r.b.Confined() || r.mayTouch(a)):
		return nil
	case r.b.Confined():
		return denied(`it can read only keys of its partition, and use only the counters that it declares in "shared"`)
	}
	return denied("it can write only the counters that its app declares; tables and queues have operations of their own")
}

// mayTouch reports whether an access is in the run's partition, or reads a definition. The reserved partition belongs to no
// confined function.
func (r *Run) mayTouch(a *fulltx.Access) bool {
	own := r.partition != nil && string(r.partition) != appfmt.Reserved && within(a, r.partition)
	return a.Keyspace == r.b.app && (own || reads(a) && within(a, []byte(appfmt.Definitions)))
}

func reads(a *fulltx.Access) bool {
	return a.Kind == fulltx.Read && !a.Reserve || a.Kind == fulltx.ReadSpan || a.Kind == fulltx.ReadNext
}

// within reports whether an access has only keys that begin with some packed elements.
func within(a *fulltx.Access, elements []byte) bool {
	if a.Kind == fulltx.ReadSpan && (len(a.End) == 0 || bytes.Compare(a.End, txn.Prefix(elements).End) > 0) {
		return false
	}
	return a.Kind == fulltx.ReadNext || bytes.HasPrefix(a.Key, elements) // a scan is checked when it begins
}
