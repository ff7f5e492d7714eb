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
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// The table workload writes members that compete for unique names, while one index is added and dropped repeatedly.
// Some writes come from a program that does not declare that index.
const (
	memberKeyspace      = "check-table"
	memberIndexKeyspace = memberKeyspace + "-indexes"
	addedIndex          = "by-score"
	memberCount         = 120 // so that a backfill takes several transactions
	busyNames           = 4
	leastBetweenIndexes = time.Second
)

type member struct {
	ID    int    `json:"id"`
	Name  string `json:"name"`
	Team  int    `json:"team"`
	Score int    `json:"score"`
}

var (
	memberIndexes = []table.Index{
		{Name: "by-name", Fields: []string{"name"}, Unique: true},
		{Name: "by-team", Fields: []string{"team"}},
		{Name: addedIndex, Fields: []string{"score", "team"}},
	}
	members    = table.MustDefine[member](memberKeyspace, []string{"id"}, memberIndexes...)
	oldMembers = table.MustDefine[member](memberKeyspace, []string{"id"}, memberIndexes[:2]...)
)

func newMember(id int, rng *rand.Rand) member {
	return member{ID: id, Name: fmt.Sprint("member ", id), Team: rng.IntN(4), Score: rng.IntN(100)}
}

// startTable adds the workload for tables.
func (t *transactions) startTable(ctx context.Context) error {
	l := t.load
	for name, at := range map[string][]byte{memberKeyspace: tuple.MustPack(memberCount / 2), memberIndexKeyspace: tuple.MustPack(2)} {
		if err := l.admin.CreateKeyspace(ctx, name, client.KeyspaceOptions{SplitAt: [][]byte{at}}); err != nil {
			return err
		}
	}
	if err := tabledb.Create(ctx, l.admin, oldMembers); err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(0, 0))
	err := tabledb.Runner(l.admin).Transact(ctx, func(tx txn.Tx) (err error) {
		for id := 0; id < memberCount && err == nil; id++ {
			err = oldMembers.Insert(tx, newMember(id, rng))
		}
		return err
	})
	if err != nil {
		return err
	}
	t.table = true
	for i, w := range l.clients {
		l.run(w.writeMember, i)
	}
	l.run(t.toggleIndex, 0)
	l.run(t.viewTable, 0)
	return nil
}

// writeMember puts or deletes a member. Half of the puts ask for a busy name, and one kind of write frees such a name.
func (w *worker) writeMember(ctx context.Context, _, _ int, rng *rand.Rand) {
	defer w.load.sleep(8 * leastBetweenTransactions)
	program, m, kind := members, newMember(rng.IntN(memberCount), rng), rng.IntN(8)
	busy := fmt.Sprint("busy ", rng.IntN(busyNames))
	if rng.IntN(4) == 0 {
		program = oldMembers
	}
	if rng.IntN(2) == 0 {
		m.Name = busy
	}
	var err error
	_, o, outcomeErr := w.transact(ctx, "writing to a table", func(tx *client.Tx) error {
		switch tx := tx.Portable(); kind {
		case 0:
			err = program.Delete(tx, m.ID)
		case 1, 2:
			var holder member
			if holder, err = program.GetBy(tx, "by-name", busy); err == nil {
				err = program.Update(tx, func(m *member) error { m.Name = fmt.Sprint("member ", m.ID); return nil }, holder.ID)
			}
		default:
			err = program.Put(tx, m)
		}
		if errors.Is(err, table.ErrNotFound) || errors.As(err, new(*table.DuplicateError)) || program == oldMembers && errors.Is(err, table.ErrMismatch) {
			return errGiveUp
		}
		return err
	})
	w.load.transactions.count(func(c *TransactionCounts) {
		switch gaveUp := errors.Is(outcomeErr, errGiveUp); {
		case o == acknowledged:
			c.TableWrites++
		case gaveUp && errors.Is(err, table.ErrMismatch):
			c.OldWriters++
		case gaveUp && !errors.Is(err, table.ErrNotFound):
			c.Duplicates++
		}
	})
}

// toggleIndex adds the index and drops it in turn. What a fault interrupts is finished or undone by a later turn.
func (t *transactions) toggleIndex(ctx context.Context, _, n int, _ *rand.Rand) {
	t.load.sleep(leastBetweenIndexes)
	run := tabledb.Runner(t.load.admin)
	if n%2 == 1 {
		t.load.sleep(leastBetweenIndexes)
		if err := members.DropIndex(ctx, run, addedIndex); err != nil {
			t.load.errors.add("dropping an index", err)
		}
	} else if err := members.AddIndex(ctx, run, addedIndex); err != nil {
		t.load.errors.add("adding an index", err)
	} else {
		t.count(func(c *TransactionCounts) { c.IndexBuilds++ })
	}
}

// viewTable checks a snapshot of the table.
func (t *transactions) viewTable(ctx context.Context, _, _ int, _ *rand.Rand) {
	defer t.load.sleep(leastBetweenIndexes / 4)
	db, found := t.load.admin, make(map[string][]record)
	at, err := db.View(ctx, func(tx *client.ReadTx) error {
		for _, name := range members.Keyspaces() {
			for item, err := range tx.Scan(db.Keyspace(name).All()) {
				if err != nil {
					return err
				}
				found[name] = append(found[name], record{key: string(item.Key), value: string(item.Value)})
			}
		}
		return nil
	})
	if err != nil {
		t.load.errors.add("reading a table", err)
		return
	}
	t.count(func(c *TransactionCounts) { c.TableViews++ })
	if err := checkTable(found[memberKeyspace], found[memberIndexKeyspace]); err != nil {
		t.load.fail(violates("", "a view of the table at %d: %v", at, err))
	}
}

// judgeTable checks the table after the faults.
func (t *transactions) judgeTable(ctx context.Context) error {
	if !t.table {
		return nil
	}
	records, err := t.load.scanEqualReplicas(ctx, memberKeyspace)
	if err != nil {
		return err
	}
	entries, err := t.load.scanEqualReplicas(ctx, memberIndexKeyspace)
	if err != nil {
		return err
	}
	if err := checkTable(records, entries); err != nil {
		return violates("", "the table at the end: %v", err)
	}
	return nil
}

// checkTable compares the two keyspaces of the table. It follows docs/internals/format.md, and does not use package table.
func checkTable(records, entries []record) error {
	var definition struct {
		Indexes []struct {
			ID          int
			Name, State string
		}
	}
	stored := make(map[string]bool)
	for _, e := range entries {
		if e.key == string(tuple.MustPack(0, "definition")) {
			if err := json.Unmarshal([]byte(e.value), &definition); err != nil {
				return err
			}
		}
		stored[e.key] = true
	}
	if len(definition.Indexes) < 2 {
		return fmt.Errorf("the definition has %d indexes", len(definition.Indexes))
	}
	names := make(map[string]int)
	for _, r := range records {
		var m member
		if err := json.Unmarshal([]byte(r.value), &m); err != nil || r.key != string(tuple.MustPack(m.ID)) {
			return fmt.Errorf("the key %q has the record %q", r.key, r.value)
		}
		if other, taken := names[m.Name]; taken {
			return fmt.Errorf("the members %d and %d both have the unique name %q", other, m.ID, m.Name)
		}
		names[m.Name] = m.ID
		values := map[string][]any{"by-name": {m.Name}, "by-team": {m.Team}, addedIndex: {m.Score, m.Team}}
		for _, x := range definition.Indexes {
			entry := string(tuple.MustPack(slices.Concat([]any{x.ID}, values[x.Name], []any{m.ID})...))
			if !stored[entry] && x.State == "ready" {
				return fmt.Errorf("the index %s has no entry for %s", x.Name, r.value)
			}
			delete(stored, entry)
		}
	}
	unchecked := map[int64]bool{0: true} // the table's own records, and indexes that writers ignore
	for _, x := range definition.Indexes {
		unchecked[int64(x.ID)] = x.State == "dropping"
	}
	for entry := range stored {
		elements, err := tuple.Unpack([]byte(entry))
		if err != nil {
			return fmt.Errorf("the entry %q: %w", entry, err)
		}
		if id, ok := elements[0].(int64); !ok || !unchecked[id] {
			return fmt.Errorf("the entry %v matches no record", elements)
		}
	}
	return nil
}
