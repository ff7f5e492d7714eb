package check

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// The table workload writes members that compete for unique names, while indexes are added and dropped repeatedly. It
// runs on a plain table and on a partitioned one. The writers are in tablewriters.go, and the checker in tableformat.go.
const (
	partitionedName     = "members" // the part of the table's name after the colon
	memberCount         = 120       // at the start, so that a backfill takes several transactions
	perTenant           = 6
	permanentIndexes    = 2
	memberTTL           = time.Second
	leastBetweenIndexes = time.Second
)

type member struct {
	Tenant int    `json:"tenant"` // 0 in the plain table
	ID     int    `json:"id"`
	Name   string `json:"name"`
	Team   int    `json:"team"`
	Score  int    `json:"score"`
}

// memberTable is one table of the workload.
type memberTable struct {
	load        *Load
	name        string
	partitioned bool
	key         []string
	indexes     []table.Index
	// current declares all indexes, and older only the permanent ones, which come first.
	current, older *table.Table[member]
	chosen         atomic.Int64 // calls of choose, which determine the number of tenants
}

func plainMembers(s scratch) *memberTable {
	return (&memberTable{name: s.name("check-table"), key: []string{"id"}}).define(
		table.Index{Name: "by-name", Fields: []string{"name"}, Unique: true},
		table.Index{Name: "by-team", Fields: []string{"team"}},
		table.Index{Name: "by-score", Fields: []string{"score", "team"}})
}

func partitionedMembers(s scratch) *memberTable {
	return (&memberTable{name: s.name("check-tenants:" + partitionedName), partitioned: true, key: []string{"tenant", "id"}}).define(
		table.Index{Name: "by-name", Fields: []string{"tenant", "name"}, Unique: true},
		table.Index{Name: "by-team", Fields: []string{"tenant", "team"}},
		table.Index{Name: "by-score", Fields: []string{"tenant", "score", "team"}},
		table.Index{Name: "global", Fields: []string{"name", "tenant"}, Unique: true})
}

func (t *memberTable) define(indexes ...table.Index) *memberTable {
	t.indexes, t.current = indexes, table.MustDefine[member](t.name, t.key, indexes...)
	t.older = table.MustDefine[member](t.name, t.key, indexes[:permanentIndexes]...)
	return t
}

// member returns the nth member of the table, with a name of its own.
func (t *memberTable) member(n int, rng *rand.Rand) member {
	m := member{ID: n, Team: rng.IntN(4), Score: rng.IntN(100)}
	if t.partitioned {
		m.Tenant, m.ID = n/perTenant, n%perTenant
	}
	m.Name = fmt.Sprint("member ", m.ID)
	return m
}

// choose returns a random member. New tenants keep appearing, but ever more slowly, because every view reads them all.
// Half of the choices fall on the newest two.
func (t *memberTable) choose(rng *rand.Rand) member {
	all := memberCount
	if t.partitioned {
		all += perTenant * int(math.Sqrt(float64(t.chosen.Add(1))))
		if rng.IntN(2) == 0 {
			return t.member(all-1-rng.IntN(2*perTenant), rng)
		}
	}
	return t.member(rng.IntN(all), rng)
}

// startTables adds the workload for the tables that the cluster's version supports.
func (t *transactions) startTables(ctx context.Context, at version.Number) error {
	l, all := t.load, []*memberTable{plainMembers(t.load.scratch)}
	if at >= version.Applications {
		all = append(all, partitionedMembers(l.scratch))
	}
	for _, members := range all {
		members.load = l
		if err := members.create(ctx, l.admin); err != nil {
			return fmt.Errorf("creating the table %s: %w", members.name, err)
		}
		for i := range l.clients {
			l.run(members.write, i)
		}
		l.run(members.toggleIndex, 0)
		l.run(members.keepViewing, 0)
	}
	t.tables = all
	return nil
}

func (t *memberTable) create(ctx context.Context, db conn) error {
	o := [2]client.KeyspaceOptions{{SplitAt: [][]byte{tuple.MustPack(memberCount / 2)}}, {SplitAt: [][]byte{tuple.MustPack(2)}}}
	if t.partitioned { // the first range has only the definition
		o = [2]client.KeyspaceOptions{{SplitAt: [][]byte{tuple.MustPack(0), tuple.MustPack(memberCount / perTenant)}, Group: client.GroupRule{Elements: 1}}}
	}
	for i, name := range t.older.Keyspaces() {
		if err := db.CreateKeyspace(ctx, name, o[i]); err != nil {
			return err
		}
	}
	// The plain table stays unprotected, because some of its writers use plain puts.
	err := tableclient.Create(ctx, db.DB, tables.Of(t.older), tables.Of(t.older).Declared())
	if err == nil && t.partitioned {
		err = tabledb.SetTTL(ctx, db.DB, t.older, 0)
	}
	if err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(0, 0))
	return tabledb.Runner(db.DB).Transact(ctx, func(tx txn.Tx) (err error) {
		for n := 0; n < memberCount && err == nil; n++ {
			err = t.older.Insert(tx, t.member(n, rng))
		}
		return err
	})
}

// toggleIndex adds the indexes that are not permanent, and then drops them, one in each turn. What a fault interrupts
// is finished or undone by a later turn.
func (t *memberTable) toggleIndex(ctx context.Context, _, n int, _ *rand.Rand) {
	t.load.sleep(leastBetweenIndexes)
	run, toggled := tabledb.Runner(t.load.admin.DB), t.indexes[permanentIndexes:]
	name := toggled[n%len(toggled)].Name
	if n/len(toggled)%2 == 1 {
		t.load.sleep(leastBetweenIndexes)
		if err := t.current.DropIndex(ctx, run, name); err != nil {
			t.load.errors.add("dropping an index", err)
		}
	} else if err := t.current.AddIndex(ctx, run, name); err != nil {
		t.load.errors.add("adding an index", err)
	} else {
		t.load.transactions.count(func(c *TransactionCounts) { c.IndexBuilds++ })
	}
}

// split splits the range of a member's record.
func (t *memberTable) split(ctx context.Context, rng *rand.Rand) error {
	_, err := t.load.admin.Keyspace(t.current.Keyspaces()[0]).Split(ctx, tuple.MustPack(t.choose(rng).values(t.key)[0]))
	return err
}

func (t *memberTable) keepViewing(ctx context.Context, _, _ int, _ *rand.Rand) {
	defer t.load.sleep(leastBetweenIndexes / 4)
	if err := t.view(ctx); err != nil {
		t.load.errors.add("reading a table", err)
		t.load.failOnViolation(err)
	}
}

// view checks a snapshot of the table.
func (t *memberTable) view(ctx context.Context) error {
	db, found := t.load.admin, make(map[tableKey]client.Item)
	at, err := db.View(ctx, func(tx *client.ReadTx) error {
		for i, name := range t.current.Keyspaces() {
			for item, err := range tx.Scan(db.Keyspace(name).All()) {
				if err != nil {
					return err
				}
				found[tableKey{i, string(item.Key)}] = item
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.load.transactions.count(func(c *TransactionCounts) { c.TableViews++ })
	if err := t.check(at, found); err != nil {
		return violates("", "a view of the table %s at %d: %v", t.name, at, err)
	}
	return nil
}

// judge checks the table after the faults.
func (t *memberTable) judge(ctx context.Context) error {
	if t.partitioned {
		Sleep(ctx, 2*memberTTL) // replicas are read one after another, so no record may expire in between
	}
	for _, name := range t.current.Keyspaces() {
		if _, err := t.load.scanEqualReplicas(ctx, name); err != nil {
			return err
		}
	}
	return t.view(ctx)
}
