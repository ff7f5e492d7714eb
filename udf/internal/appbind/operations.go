package appbind

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
)

// Do is op.Run with relative names, and with the operations on later calls. tx is the transaction that Begin got, or
// wraps it.
func (r *Run) Do(tx fulltx.Wrapped, op *txops.Op) (json.RawMessage, error) {
	switch {
	case op.Op == "call.later":
		return r.later(tx, op)
	case op.Op == "call.cancel":
		return json.RawMessage("null"), r.cancel(tx, op.ID)
	case op.Table != "":
		return r.onTable(tx, op)
	case op.Queue != "" && appfmt.Resolve(r.b.app, op.Keyspace) == r.b.app:
		op.Keyspace = r.b.app
		return op.Run(&queueTx{tx, r})
	}
	return nil, cmp.Or(op.Check(), denied("it can use only the tables and queues of its app"))
}

// queueTx implements queuefmt.AppTx.
type queueTx struct {
	fulltx.Wrapped
	run *Run
}

func (t *queueTx) AppQueues() (app string, queues []string, reserved bool) {
	return t.run.b.app, t.run.b.definition.Queues, string(t.run.partition) == appfmt.Reserved
}

func (r *Run) onTable(tx fulltx.Wrapped, op *txops.Op) (json.RawMessage, error) {
	op.Table = appfmt.Resolve(r.b.app, op.Table)
	op.Verbatim = true
	op.Migration = r.migration
	app, name, _ := appfmt.Split(op.Table)
	if app != r.b.app {
		return nil, denied("the table %.130q is not in its app; give the table a definition in the app's code", op.Table)
	}
	if r.migration != nil {
		result, err := op.Run(tx)
		if err == nil {
			err = r.settle(tx)
		}
		return result, err
	}
	if r.b.reaches(name) {
		return op.Run(tx)
	}

	confined := &confinedTx{run: r, table: name, writes: op.Writes(), undo: undolog.Of(tx)}
	confined.Wrapper = fulltx.Extend(tx, confined)
	result, err := op.Run(confined)

	// Hide the key of a duplicate in a unique index, because that record may be in another partition.
	if refusal, ok := err.(*txops.Refusal); ok && refusal.Index != "" {
		refusal.Existing = ""
		refusal.Message = fmt.Sprintf(
			"duplicate %s in the unique index %q of %s", refusal.Values, refusal.Index, op.Table)
	}
	return result, cmp.Or(confined.denial, err)
}

// settle completes the move of a migration's row. It marks the tables to which the row has moved, so that a deploy can
// refuse code that would not find it there.
func (r *Run) settle(tx fulltx.Wrapped) error {
	targets, err := r.migration.Settle(tx)
	if refusal, ok := txops.Refuse(err).(*txops.Refusal); ok {
		return &Aborted{refusal.Message}
	}
	if err != nil {
		return err
	}

	for _, target := range targets {
		_, name, _ := appfmt.Split(target)
		mark := txn.Write{Keyspace: r.b.app, Key: appfmt.MoveMark(r.b.migrated, name), Value: []byte{}, ByTable: true}
		_, marked, err := tx.Get(mark.Keyspace, mark.Key)
		if err == nil && !marked {
			err = tx.Write(mark)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// confinedTx is the transaction of one operation on a table that a confined function does not share. It checks keys, and
// not the operation, because only the stored definition says where the records are. That costs a comparison of prefixes
// for each key, and also holds if package tables has a bug.
type confinedTx struct {
	fulltx.Wrapper
	run    *Run
	table  string
	writes bool
	undo   *undolog.Log
	denial error
}

func (t *confinedTx) UndoLog() *undolog.Log                   { return t.undo }
func (t *confinedTx) PaysForBytes()                           {}
func (t *confinedTx) Before(a *fulltx.Access) error           { return a.Each(t.admit) }
func (t *confinedTx) After(_ *fulltx.Access, err error) error { return err }

func (t *confinedTx) admit(a *fulltx.Access) error {
	maintainsGlobalIndex := t.writes && a.Keyspace == t.run.b.indexes
	if !maintainsGlobalIndex && !t.run.mayTouch(a) {
		t.denial = denied(`it is confined to the partition in its argument's field %q, but uses the table %q `+
			`beyond it; begin the key or the index with that partition, or declare the table in "shared", `+
			`which opens all its rows to every tenant's call`, t.run.b.Partition.Name, t.table)
	}
	return t.denial
}
