package raftstore

import (
	"cmp"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// Rule A12: Only tables write to a protected keyspace.
// The sequencer refuses every write of a record there, except a mutation with by_table. It judges a function by what that
// has written, so one that only reads or sends messages still runs. It judges a command after the session table, so the
// retry of one that has succeeded gets its result. The anchor judges a whole transaction before the commit, and the
// messages that release locks always apply (rule T15). So do expiry, and the deletion of a dropped keyspace.
// The queues and counters of an app are not protected, so each written key is judged by itself.
//
// Without it: a put, or a job that deletes records, leaves a unique index behind, and a seat is sold twice.
//
// Also enforced in internal/jobeval (Range.MayBypass).
//
// Tests: TestA12… in internal/suites/seams.

// mayBypass returns an error if only tables may write a key.
func (b *batch) mayBypass(key []byte) error {
	o := &b.q.r.store.opts
	if id, ok := keys.KeyspaceOf(key); ok && o.ProtectedKey != nil {
		return o.ProtectedKey(id, key)
	} else if ok && o.Protected != nil {
		return o.Protected(id)
	}
	return nil
}

// MayBypass implements a part of jobeval.Range. It judges the whole keyspace, because a step goes on from the key.
func (b jobBatch) MayBypass(key []byte) error {
	id, _ := keys.KeyspaceOf(key)
	return b.mayBypass(keys.KeyspacePrefix(id))
}

// checkProtection is mayBypass for the mutations that no table has made.
func (b *batch) checkProtection(mutations ...*locuspb.Mutation) error {
	for _, m := range mutations {
		if m.ByTable {
			continue
		}
		if err := b.mayBypass(m.Key); err != nil {
			return err
		}
	}
	return nil
}

// checkProtectionOf is checkProtection for the mutations and adds of a transaction, in all its ranges.
func (b *batch) checkProtectionOf(t *locuspb.TransactRequest) error {
	err := b.checkProtection(t.Mutations...)
	for _, add := range t.Adds {
		err = cmp.Or(err, b.mayBypass(add.Key))
	}
	return err
}
