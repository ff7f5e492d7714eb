package local

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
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

// procedure runs a procedure or a view once. Nothing can conflict with it.
func (r *runner) procedure(ctx context.Context) error {
	err := keys.CheckCall(keys.Layout{}.Encode(r.o.Home), r.o.Argument)
	if len(r.o.Home) > 0 {
		err = cmp.Or(check(r.o.Home, nil), err)
	}
	if err != nil {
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
	if r.o.app != nil {
		binary.BigEndian.PutUint64(p.Info.ID[:], r.o.app.calls) // each call draws other random numbers
		if p.Info.Key, err = r.f.App().Home(r.o.Argument); err != nil {
			return invalid(err)
		}
	}
	if r.o.row != nil {
		p.Info.Key = r.o.row
	}
	limited := fulltx.ReadOnly(tx)
	if r.f.Kind() == udf.KindProcedure {
		limited = new(fulltx.Wrap(tx, &limitHooks{got: make(map[[2]string]bool)}))
	}
	out, err := p.Run(ctx, limited)
	r.report.Result = out.Result
	r.report.Fuel = out.Fuel
	r.report.Logs = p.Log.Lines()
	r.report.Sent = tx.Sent
	if r.o.app != nil && err == nil {
		return r.o.app.commit(tx, r.o.Caller)
	}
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
	if r.o.app != nil {
		return r.o.app.state.Next(0), nil
	}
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
	return fill(tx, table, t.Records)
}

func fill[JSON string | []byte](tx *memstore.Txn, table *tables.Table, records []JSON) error {
	for i, record := range records {
		row, err := table.NewRow([]byte(record))
		if err == nil {
			err = table.Put(tx, row)
		}
		if err != nil {
			return fmt.Errorf("record %d of %s: %w", i+1, table.Name(), err)
		}
	}
	return nil
}

// limitHooks enforces the limits of a transaction that do not depend on the cluster's ranges.
type limitHooks struct {
	got              map[[2]string]bool // by keyspace and key; a repeated get counts once
	reads, readBytes int64
	writes           keys.WriteSet
}

func (t *limitHooks) Before(a *fulltx.Access) error { return a.Each(t.admit) }

func (t *limitHooks) After(a *fulltx.Access, err error) error {
	if a.Kind == fulltx.ReadNext && a.Found {
		return t.admitRead(a.Key)
	}
	return invalid(err)
}

func (t *limitHooks) admit(a *fulltx.Access) error {
	switch a.Kind {
	case fulltx.Read:
		if id := [2]string{a.Keyspace, string(a.Key)}; !t.got[id] {
			t.got[id] = true
			return cmp.Or(check(a.Key, nil), t.admitRead(a.Key))
		}
		return nil
	case fulltx.ReadSpan:
		return t.admitRead(a.Key)
	case fulltx.ReadNext:
		return nil
	case fulltx.Write, fulltx.Add:
		return cmp.Or(check(a.Key, a.Value), t.writes.Admit(keys.Layout{}.Encode(a.Key), a.Value))
	case fulltx.Send:
		return check(a.Key, a.Value)
	}
	return fulltx.ErrUnknownKind
}

func (t *limitHooks) admitRead(key []byte) error {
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

// invalid gives an error of package memstore or tables the type that it has in a cluster.
func invalid(err error) error {
	if err == nil {
		return nil
	}
	return &api.InvalidArgumentError{Reason: err.Error()}
}
