//go:build integration

package tablemodel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// TestDerived changes a table with a TTL, while triggers that lag keep a count and a copy of it. A deploy gives the table
// a partition on the way, and further triggers begin with the existing rows. In the end, all must agree with the table.
//
// Each trigger exists twice. The app's own logs its arguments, and a native procedure keeps a count and a copy in a keyspace.
func TestDerived(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShop(t, seed, "")
				const steps = 80
				partitionAt, lateAt := s.rand.IntN(steps), s.rand.IntN(steps)
				for i := range steps {
					if i == partitionAt {
						s.addPartition()
					}
					if i == lateAt {
						s.addTrigger("late")
					}
					s.step()
				}
				s.check()
			})
		})
	}
}

// A range waits for its trigger's frontier in the reserved partition. The saved one stays behind for minutes if no change
// there concerns the trigger, and those changes can be too many to read again.
func TestY9OtherTrafficDelaysNoTrigger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, 1, "tenant")
		time.Sleep(3 * time.Second)
		for i := range 128 {
			key := append([]byte(appfmt.Counters), tuple.MustPack("other", i)...)
			_, err := s.db.Keyspace("shop").Put(t.Context(), key, make([]byte, 64<<10))
			require.NoError(t, err)
		}

		s.put(order{Tenant: "b"}, 0)
		time.Sleep(time.Second)
		require.Equal(t, 1, s.native("early").Count)
	})
}

const (
	shortTTL = 300 * time.Millisecond
	// shopTable and shopTrigger are the parts of the app's definition. A trigger has a table for its log.
	shopTable   = `{"name": "orders", "key": ["tenant:string", "id:integer"], "ttl": "per-record", "partition": %q}`
	shopLog     = `, {"name": "%s-log", "key": ["key:string", "timestamp:integer", "deleted:bool?"]}`
	shopTrigger = `, {"name": %q, "trigger": "orders", "existing": true}`
)

// order is a row of the table. No two writes have the same version.
type order struct {
	Tenant  string `json:"tenant"`
	ID      int    `json:"id"`
	Version int    `json:"version"`
}

func (o order) name() string { return fmt.Sprint(o.Tenant, o.ID) }

// rowOf returns the name of the row that has changed.
func rowOf(c udf.Change) string {
	if c.Deleted {
		return decode[order](c.Previous).name()
	}
	return decode[order](c.Value).name()
}

// shop is the app of one seed.
type shop struct {
	t         *testing.T
	db        *client.DB
	rand      *rand.Rand
	orders    *tables.Table
	partition string
	triggers  []string
	versions  int
	inserted  int // the writes that have found no row
}

func newShop(t *testing.T, seed uint64, partition string) *shop {
	c := locustest.New(t, locustest.Functions(deriveInto("early"), deriveInto("late")))
	orders, err := tables.Open("shop:orders")
	require.NoError(t, err)
	s := &shop{t: t, db: c.DB, rand: rand.New(rand.NewPCG(seed, 0)), orders: orders, partition: partition}

	s.addTrigger("early")
	for _, tenant := range []string{"b", "a"}[:seed%3] {
		_, err := s.db.Keyspace("shop").Split(t.Context(), tuple.MustPack(tenant))
		require.NoError(t, err)
	}
	return s
}

// deriveInto returns a native trigger that keeps a count and a copy under a prefix.
func deriveInto(name string) udf.Function {
	return udf.Procedure(name, func(_ context.Context, tx txn.Tx, c udf.Change) (any, error) {
		key := []byte(name + "/" + rowOf(c))
		copied, _, err := tx.Get("default", key)
		if string(copied) != string(c.Previous) {
			err = errors.Join(err, tx.Add("default", []byte(name+"-gaps"), 1))
		}
		if c.Previous != nil {
			err = errors.Join(err, tx.Delete("default", key), tx.Add("default", []byte(name), -1))
		}
		if c.Value != nil {
			err = errors.Join(err, tx.Put("default", key, c.Value), tx.Add("default", []byte(name), 1))
		}
		return nil, err
	}, udf.Keyspaces("shop", "default"))
}

func (s *shop) deploy() {
	logs := ""
	functions := `{"name": "do"}`
	scripts := []string{}
	for _, name := range s.triggers {
		logs += fmt.Sprintf(shopLog, name)
		functions += fmt.Sprintf(shopTrigger, name)
		scripts = append(scripts, fmt.Sprintf(`%s=[{"op": "table.insert", "table": ":%[1]s-log", "record": $}]`, name))
	}
	definition := fmt.Sprintf(`{"tables": [`+shopTable+`%s], "functions": [%s]}`, s.partition, logs, functions)

	module := appclient.Module{Code: appguest.Module(definition, scripts...), Definition: definition}
	_, err := appclient.Deploy(s.t.Context(), s.db, "shop", module, appclient.Options{})
	require.NoError(s.t, err)
}

// addTrigger adds a trigger while the table has a row that has expired, but is not removed yet.
func (s *shop) addTrigger(name string) {
	if len(s.triggers) > 0 {
		s.put(s.draw(), time.Millisecond)
	}
	s.triggers = append(s.triggers, name)
	s.deploy()

	if len(s.triggers) > 1 {
		s.put(s.draw(), time.Millisecond)
		time.Sleep(2 * time.Millisecond)
	}
	_, err := s.db.CreateTrigger(s.t.Context(), name, client.Trigger{
		On: s.db.Keyspace("shop").All(), Where: s.orders.Condition(), Run: name, Previous: true, Expiries: true, Existing: true,
	})
	require.NoError(s.t, err)
}

// addPartition moves the rows while the triggers are far behind, and some rows have just expired. Then it writes those again.
func (s *shop) addPartition() {
	s.eachJob(func(job *client.Job) error { return job.SetRate(s.t.Context(), 1) })
	for range 40 {
		s.put(s.draw(), 0)
	}
	expired := []order{s.draw(), s.draw()}
	for _, o := range expired {
		s.put(o, time.Millisecond)
	}
	time.Sleep(2 * time.Millisecond)

	s.partition = "tenant"
	if s.rand.IntN(2) == 0 { // the deploy's other steps leave time for a sweep
		require.NoError(s.t, tableclient.Partition(s.t.Context(), s.db, s.orders))
	} else {
		s.deploy()
	}
	for _, o := range append(expired, s.draw(), s.draw(), s.draw()) {
		s.put(o, 0)
	}
}

func (s *shop) eachJob(f func(*client.Job) error) {
	for _, name := range s.triggers {
		require.NoError(s.t, errors.Join(f(s.db.Job(name)), f(s.db.Job("shop:"+name))))
	}
}

func (s *shop) draw() order {
	return order{Tenant: []string{"a", "b"}[s.rand.IntN(2)], ID: s.rand.IntN(6)}
}

func (s *shop) drawTTL() time.Duration {
	return []time.Duration{0, shortTTL, 10 * shortTTL}[s.rand.IntN(3)]
}

func (s *shop) step() {
	o := s.draw()
	switch s.rand.IntN(10) {
	case 0:
		err := tableclient.Runner(s.db).Transact(s.t.Context(), func(tx txn.Tx) error {
			return s.orders.Delete(tx, []any{o.Tenant, o.ID})
		})
		if !errors.Is(err, tables.ErrNotFound) {
			require.NoError(s.t, err)
		}
	case 1: // write a row again as soon as it has expired
		s.put(o, shortTTL)
		time.Sleep(shortTTL + time.Millisecond)
		s.put(o, s.drawTTL())
	case 2:
		s.load()
	case 3:
		rate := uint64(s.rand.IntN(3))
		s.eachJob(func(job *client.Job) error { return job.SetRate(s.t.Context(), rate) })
	case 4:
		time.Sleep(time.Duration(s.rand.Int64N(int64(5 * shortTTL))))
	default:
		s.put(o, s.drawTTL())
	}
}

func (s *shop) nextVersion(o order) raw {
	s.versions++
	o.Version = s.versions
	return encode(o)
}

func (s *shop) put(o order, ttl time.Duration) {
	record, table := s.nextVersion(o), s.orders.WithTTL(ttl)
	inserted := false
	require.NoError(s.t, tableclient.Runner(s.db).Transact(s.t.Context(), func(tx txn.Tx) error {
		r, err := table.NewRow(record)
		if err != nil {
			return err
		}
		if inserted = table.Insert(tx, r) == nil; inserted {
			return nil
		}
		return table.Put(tx, r)
	}))
	if inserted {
		s.inserted++
	}
}

// load imports all rows of a tenant.
func (s *shop) load() {
	loader, err := tableclient.NewLoader(s.t.Context(), s.db, s.orders, func(r tableclient.Record, err error) {
		assert.NoError(s.t, err)
		if !r.Exists {
			s.inserted++
		}
	})
	require.NoError(s.t, err)
	loader.Replace = true
	o := s.draw()
	for o.ID = range 6 {
		loader.Add(tableclient.Record{JSON: s.nextVersion(o), TTL: s.drawTTL()})
	}
	require.NoError(s.t, loader.Close())
}

// derived is a count and a copy of the table.
type derived struct {
	Count int
	Copy  map[string]order
	Gaps  int // the changes whose previous row was not the one in the copy
}

func (s *shop) check() {
	s.eachJob(func(job *client.Job) error { return job.SetRate(s.t.Context(), 0) })
	time.Sleep(time.Minute)

	want := derived{Copy: make(map[string]order)}
	for _, item := range s.stored("orders") {
		o := decode[order](item.Value)
		want.Copy[o.name()] = o
		want.Count++
	}
	for _, name := range s.triggers {
		logged, inserted := s.replayLog(name)
		assert.Equal(s.t, want, logged, "the app's trigger %s", name)
		assert.Equal(s.t, want, s.native(name), "the native trigger %s", name)
		if name == "early" {
			assert.Equal(s.t, s.inserted, inserted, "an app's trigger sees a write over an expired row as an insert")
		}
	}
}

// stored returns the records of one of the app's tables.
func (s *shop) stored(table string) (items []client.Item) {
	t, err := tables.Open("shop:" + table)
	require.NoError(s.t, err)
	ks := s.db.Keyspace("shop")
	for item, err := range ks.Scan(s.t.Context(), ks.All()) {
		require.NoError(s.t, err)
		if t.Owns(item.Key) {
			items = append(items, item)
		}
	}
	return items
}

// replayLog derives a count and a copy from the calls of an app's trigger, in the order of their commits.
func (s *shop) replayLog(name string) (d derived, inserted int) {
	calls := s.stored(name + "-log")
	slices.SortFunc(calls, func(a, b client.Item) int {
		x, y := decode[udf.Change](a.Value), decode[udf.Change](b.Value)
		return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(x.Timestamp, y.Timestamp), len(x.Value)-len(y.Value))
	})

	d.Copy = make(map[string]order)
	for _, call := range calls {
		c := decode[udf.Change](call.Value)
		var previous order
		if c.Previous != nil {
			previous = decode[order](c.Previous)
			d.Count--
		} else {
			inserted++
		}
		if previous != d.Copy[rowOf(c)] {
			d.Gaps++
		}
		delete(d.Copy, rowOf(c))
		if c.Value != nil {
			d.Copy[rowOf(c)] = decode[order](c.Value)
			d.Count++
		}
	}
	return d, inserted
}

// native returns what the function of deriveInto has stored.
func (s *shop) native(name string) derived {
	d, ks := derived{Copy: make(map[string]order)}, s.db.Keyspace("default")
	for item, err := range ks.Scan(s.t.Context(), ks.Prefix([]byte(name))) {
		require.NoError(s.t, err)
		switch string(item.Key) {
		case name:
			d.Count = decode[int](item.Value)
		case name + "-gaps":
			d.Gaps = decode[int](item.Value)
		default:
			o := decode[order](item.Value)
			d.Copy[o.name()] = o
		}
	}
	return d
}
