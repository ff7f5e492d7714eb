package check

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

const busyNames = 4

// errUndeclared is what a writer of release 4295ca58 gets if the table has an index that it does not declare.
var errUndeclared = errors.New("the writer does not declare an index")

// memberWrite is what a writer is to do: put or delete a member, or give it its own name back.
type memberWrite struct {
	member
	deletes, frees bool
	busy           string        // a name for which writers compete
	ttl            time.Duration // of a put
	older          bool          // the writer declares only the permanent indexes
}

// write makes one random write as one of the kinds of writers. Half of the puts ask for a busy name.
func (t *memberTable) write(ctx context.Context, id, _ int, rng *rand.Rand) {
	defer t.load.sleep(8 * leastBetweenTransactions)
	w, kind := t.load.clients[id], rng.IntN(8)
	x := memberWrite{
		member: t.choose(rng), deletes: kind == 0, frees: kind == 1 || kind == 2,
		busy: fmt.Sprint("busy ", rng.IntN(busyNames)), older: rng.IntN(3) == 0,
	}
	if !x.frees && rng.IntN(2) == 0 {
		x.Name = x.busy
	}
	if t.partitioned && rng.IntN(4) == 0 {
		x.ttl = memberTTL
	}
	switch p := rng.IntN(16); {
	case p < 6:
		t.count(t.transact(ctx, w, x, t.writeTyped), func(*TransactionCounts) {})
	case p < 12:
		t.count(t.writeJSON(ctx, w.db, x), func(c *TransactionCounts) { c.JSONWrites++ })
	case !t.partitioned:
		t.count(t.transact(ctx, w, x, t.writeAsReleased), func(c *TransactionCounts) { c.ReleasedWrites++ })
	case p < 14:
		t.bypass(ctx, w.db, x.member, rng)
	default: // a copy of the definition may be missing at any time, and the next writer then finds the partition as if it were new
		key := tuple.MustPack(x.Tenant, 0, partitionedName)
		_, _, _ = w.transact(ctx, "deleting a copy of a definition", func(tx *client.Tx) error {
			return tx.Portable().(txn.Writer).Write(txn.Write{Keyspace: t.current.Keyspaces()[0], Key: key, Delete: true, ByTable: true})
		})
	}
}

// count counts the outcome of a write. Adding or dropping an index must not break a writer of this release.
func (t *memberTable) count(err error, acknowledged func(*TransactionCounts)) {
	refusal, _ := errors.AsType[*txops.Refusal](txops.Refuse(err))
	t.load.transactions.count(func(c *TransactionCounts) {
		switch {
		case err == nil:
			c.TableWrites++
			if t.partitioned {
				c.PartitionWrites++
			}
			acknowledged(c)
		case errors.Is(err, errUndeclared):
			c.OldWriters++
		case refusal == nil:
			t.load.errors.add("writing to a table", err)
		case refusal.Code == txops.CodeDuplicate:
			c.Duplicates++
		case refusal.Code != txops.CodeNotFound:
			t.load.fail(violates("", "the table %s refused a valid write: %v", t.name, err))
		}
	})
}

func (t *memberTable) transact(ctx context.Context, w *worker, x memberWrite, write func(txn.Tx, memberWrite) error) error {
	_, err := w.db.Transact(ctx, func(tx *client.Tx) error { return write(tx.Portable(), x) })
	return err
}

// writeTyped writes through package table.
func (t *memberTable) writeTyped(tx txn.Tx, x memberWrite) error {
	program := t.current
	if x.older {
		program = t.older
	}
	switch {
	case x.deletes:
		return program.Delete(tx, x.values(t.key)...)
	case x.frees:
		holder, err := program.GetBy(tx, "by-name", member{Tenant: x.Tenant, Name: x.busy}.values(t.indexes[0].Fields)...)
		if err != nil {
			return err
		}
		return program.Update(tx, func(m *member) error { m.Name = fmt.Sprint("member ", m.ID); return nil }, holder.values(t.key)...)
	}
	return program.WithTTL(x.ttl).Put(tx, x.member)
}

// writeJSON writes as "locus table" and the HTTP API do. In a partitioned table, that calls the procedure locus.do.
func (t *memberTable) writeJSON(ctx context.Context, db conn, x memberWrite) (err error) {
	op := (txops.Op{Table: t.name})
	switch {
	case x.deletes:
		op.Op = "table.delete"
		_, err = tableclient.WriteKey(ctx, db.DB, op, x.values(t.key))
	case x.frees:
		op.Op, op.Set = "table.update", fmt.Appendf(nil, `{"name":%q,"score":%d}`, x.Name, x.Score)
		_, err = tableclient.WriteKey(ctx, db.DB, op, x.values(t.key))
	default:
		op.Op, op.Record = "table.put", x.json()
		if x.ttl != 0 {
			op.TTL = x.ttl.String()
		}
		_, err = tableclient.Write(ctx, db.DB, op)
	}
	return err
}

// writeAsReleased writes to the plain table as release 4295ca58 does: with plain puts, and by its own declaration.
func (t *memberTable) writeAsReleased(tx txn.Tx, x memberWrite) error {
	keyspaces := t.current.Keyspaces()
	key := []byte(t.recordKey(x.member).key)
	declared := t.indexes
	if x.older {
		declared = declared[:permanentIndexes]
	}
	definition, _, err := tx.Get(keyspaces[1], []byte(t.definitionKey().key))
	if err != nil {
		return err
	}
	indexes, err := t.parseIndexes(definition)
	if err != nil {
		return err
	}
	value, found, err := tx.GetForUpdate(keyspaces[0], key)
	var old member
	if found {
		err = json.Unmarshal(value, &old)
	}
	for _, index := range indexes {
		if err != nil || index.State == "dropping" {
			continue
		}
		if !slices.ContainsFunc(declared, func(d table.Index) bool { return d.Name == index.Name }) {
			return errUndeclared
		}
		if found {
			err = tx.Delete(keyspaces[1], []byte(t.entryKey(index, old).key))
		}
		if err == nil && !x.deletes {
			err = t.addEntry(tx, index, x.member)
		}
	}
	switch {
	case err != nil:
		return err
	case x.deletes:
		return tx.Delete(keyspaces[0], key)
	}
	return tx.Put(keyspaces[0], key, x.json())
}

// addEntry puts the entry of a member into an index of the plain table, unless that is unique and has the values.
func (t *memberTable) addEntry(tx txn.Tx, x storedIndex, m member) error {
	keyspace := t.current.Keyspaces()[1]
	if x.unique {
		for _, err := range tx.Scan(keyspace, txn.Prefix(pack([]any{x.ID}, m.values(x.fields)))) {
			if err != nil {
				return err
			}
			return &table.DuplicateError{Table: t.name, Index: x.Name}
		}
	}
	return tx.Put(keyspace, []byte(t.entryKey(x, m).key), []byte{})
}

// bypass tries a plain put into a keyspace of the protected table. If one with an unknown outcome takes effect, the next
// view finds it.
func (t *memberTable) bypass(ctx context.Context, db conn, m member, rng *rand.Rand) {
	ks := db.Keyspace(t.current.Keyspaces()[rng.IntN(2)])
	key := []byte(t.recordKey(m).key)
	value := []byte("bypass")
	var err error
	if rng.IntN(2) == 0 {
		_, err = ks.Put(ctx, key, value)
	} else {
		_, err = db.Transact(ctx, func(tx *client.Tx) error { tx.Put(ks.Key(key), value); return nil })
	}
	switch {
	case err == nil:
		t.load.fail(violates("", "the protected keyspace %s accepted a plain put", ks.Name()))
	case errors.As(err, new(*client.InvalidArgumentError)):
		t.load.transactions.count(func(c *TransactionCounts) { c.Bypasses++ })
	default:
		t.load.errors.add("bypassing a table", err)
	}
}
