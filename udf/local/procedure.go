package local

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
	"github.com/locuskv/locus/udf/internal/memstore"
)

// Table is a table that a procedure can use.
type Table struct {
	// Definition is JSON, as in {"key":["id:integer"],"indexes":[{"name":"email","fields":["email:string"]}]}.
	Definition []byte
	// Records are JSON objects.
	Records [][]byte
}

// Queue names a queue.
type Queue struct{ Keyspace, Name string }

// procedure runs a procedure once. Nothing can conflict with it.
func (r *runner) procedure(ctx context.Context) error {
	if err := cmp.Or(check(r.o.Home, nil), keys.CheckCall(keys.Layout{}.Encode(r.o.Home), r.o.Argument)); err != nil {
		return err
	}
	tx, err := r.begin()
	if err != nil {
		return err
	}
	p := &host.Procedure{
		Function: r.f, Info: udf.Info{Timestamp: udf.Timestamp(r.now()), Key: r.o.Home, Caller: r.o.Caller},
		Codec: r.f.Codec(), Argument: r.o.Argument,
	}
	out, err := p.Run(ctx, &limitedTx{Txn: tx, got: make(map[[2]string]bool)})
	r.report.Result, r.report.Fuel, r.report.Logs, r.report.Sent = out.Result, out.Fuel, p.Log.Lines(), tx.Sent
	for _, keyspace := range slices.Sorted(maps.Keys(tx.Writes)) {
		for _, key := range slices.Sorted(maps.Keys(tx.Writes[keyspace])) {
			value, ttl := tx.Writes[keyspace][key], tx.TTL[memstore.ID{Keyspace: keyspace, Key: key}]
			r.report.Writes = append(r.report.Writes, Write{Keyspace: keyspace, Key: []byte(key), Value: value, Deleted: value == nil, TTL: ttl})
		}
	}
	return err
}

// begin returns a transaction on the records, tables and queues of the options.
func (r *runner) begin() (*memstore.Txn, error) {
	data := memstore.Keyspaces{}
	tx := data.Begin()
	tx.Now, tx.Protected = r.o.Now, make(map[string]bool)
	for keyspace, records := range r.o.Keyspaces {
		for _, record := range records {
			if err := check(record.Key, record.Value); err != nil {
				return nil, err
			}
			data.Of(keyspace)[string(record.Key)] = string(record.Value)
			if at, ok := r.o.Expires[string(record.Key)]; ok {
				tx.TTL[memstore.ID{Keyspace: keyspace, Key: string(record.Key)}] = at.Sub(tx.Now)
			}
		}
	}
	for _, q := range r.o.Queues {
		data.Of(q.Keyspace)[string(queuefmt.KeysOf(q.Name).Opened())] = ""
	}
	for _, name := range slices.Sorted(maps.Keys(r.o.Tables)) {
		if err := r.o.Tables[name].create(tx, name); err != nil {
			return nil, invalid(err)
		}
	}
	err := tx.Commit()
	clear(tx.Writes)
	return tx, invalid(err)
}

func (t Table) create(tx *memstore.Txn, name string) error {
	table, err := tables.Open(name)
	if err != nil {
		return err
	}
	spec, err := tables.ParseSpec(t.Definition)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	for _, keyspace := range table.Keyspaces() {
		tx.Protected[keyspace] = spec.Protected
	}
	if err := table.Create(tx, spec); err != nil {
		return err
	}
	for i, record := range t.Records {
		row, err := table.NewRow(record)
		if err == nil {
			err = table.Put(tx, row)
		}
		if err != nil {
			return fmt.Errorf("record %d of %s: %w", i+1, name, err)
		}
	}
	return nil
}

// limitedTx enforces the limits of a transaction that do not depend on the cluster's ranges.
type limitedTx struct {
	*memstore.Txn
	got              map[[2]string]bool // by keyspace and key; a repeated get counts once
	reads, readBytes int64
	writes           keys.WriteSet
}

func (t *limitedTx) admitRead(key []byte) error {
	t.reads++
	t.readBytes += int64(keys.Layout{}.HeaderLen() + len(key))
	switch {
	case t.reads > api.MaxTransactionReads:
		return &api.LimitError{What: "reads of a transaction", Limit: api.MaxTransactionReads, Got: t.reads}
	case t.readBytes > api.MaxTransactionReadBytes:
		return &api.LimitError{What: "bytes of the keys that a transaction reads", Limit: api.MaxTransactionReadBytes, Got: t.readBytes}
	}
	return nil
}

func (t *limitedTx) admitWrite(key, value []byte) error {
	if err := check(key, value); err != nil {
		return err
	}
	return t.writes.Admit(keys.Layout{}.Encode(key), value)
}

func (t *limitedTx) Get(keyspace string, key []byte) ([]byte, bool, error) {
	if id := [2]string{keyspace, string(key)}; !t.got[id] {
		if err := cmp.Or(check(key, nil), t.admitRead(key)); err != nil {
			return nil, false, err
		}
		t.got[id] = true
	}
	return t.Txn.Get(keyspace, key)
}

func (t *limitedTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return t.Get(keyspace, key)
}

func (t *limitedTx) GetMany(list ...txn.Key) (values [][]byte, err error) {
	values = make([][]byte, len(list))
	for i, k := range list {
		if values[i], _, err = t.Get(k.Keyspace, k.Key); err != nil {
			return nil, err
		}
	}
	return values, nil
}

func (t *limitedTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		if err := t.admitRead(span.Start); err != nil {
			yield(txn.Record{}, err)
			return
		}
		for r, err := range t.Txn.Scan(keyspace, span) {
			if err = cmp.Or(err, t.admitRead(r.Key)); !yield(r, err) || err != nil {
				return
			}
		}
	}
}

func (t *limitedTx) Put(keyspace string, key, value []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Value: value})
}

func (t *limitedTx) Add(keyspace string, key []byte, n int64) error {
	return cmp.Or(t.admitWrite(key, nil), invalid(t.Txn.Add(keyspace, key, n)))
}

func (t *limitedTx) Delete(keyspace string, key []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Delete: true})
}

func (t *limitedTx) Write(w txn.Write) error {
	return cmp.Or(t.admitWrite(w.Key, w.Value), invalid(t.Txn.Write(w)))
}

func (t *limitedTx) Send(m txn.Message) error {
	return cmp.Or(check(m.Key, m.Argument), t.Txn.Send(m))
}

// invalid gives an error of package memstore or tables the type that it has in a cluster.
func invalid(err error) error {
	if err == nil {
		return nil
	}
	return &api.InvalidArgumentError{Reason: err.Error()}
}
