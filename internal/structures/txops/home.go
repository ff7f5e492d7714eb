package txops

import (
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// Home returns a key that depends only on the operation and on the primary key of its table: that of the record, or one
// in the group of the queue or lock. The operation must not read several records or have an index. Home calls describe only
// if this process has not yet seen a definition of the table that fits.
//
// A record's key is the one that it has with partitions, also in a colocated table. Outcomes are found only at the home
// (rule B8), which must therefore change neither when the table gets partitions, nor with what a process knows of that.
func (o *Op) Home(describe func(*tables.Table) (tables.Spec, error)) (txn.Key, error) {
	switch err := o.Check(); {
	case err != nil:
		return txn.Key{}, err
	case o.Queue != "":
		return txn.Key{Keyspace: o.Keyspace, Key: queuefmt.KeysOf(o.Queue).Opened()}, Refuse(queuefmt.Check(o.Queue, nil))
	case o.Lock != "":
		return txn.Key{Keyspace: o.Keyspace, Key: lockqueue.HolderKey(o.Lock)}, nil
	}
	t, err := tables.Open(o.Table)
	if err != nil {
		return txn.Key{}, Refuse(err)
	}
	home := txn.Key{Keyspace: t.Keyspaces()[0]}
	if guess, known := t.Guess(); known {
		if home.Key, err = o.recordKey(t, guess); err == nil {
			return home, nil
		}
	}
	spec, err := describe(t)
	if err == nil {
		home.Key, err = o.recordKey(t, spec)
	}
	return home, Refuse(err)
}

func (o *Op) recordKey(t *tables.Table, spec tables.Spec) ([]byte, error) {
	spec.Colocated = false
	if o.Record == nil {
		return t.KeyOf(spec, values(o.Key))
	}
	row, err := rowOf(t, o.Record)
	if err != nil {
		return nil, err
	}
	return t.KeyOfRow(spec, row)
}
