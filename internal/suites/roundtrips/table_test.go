//go:build integration

package roundtrips

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// operation is a row of the table of single operations.
type operation struct {
	name string
	// steady is the least count for ranges in steady use: the operation is repeated without a pause. idle is the least
	// count after all ranges have quiesced.
	steady, idle float64
	do           func(w *world) error
}

const (
	transferInOneRange = "transfer in one range"
	// occasionalTransfer is repeated with pauses that are longer than a lease.
	occasionalTransfer = "transfer in two ranges, every 2 s"
)

// racingReads has the round trips that a row can take in addition on idle ranges. When a read meets a ReadIndex round at a
// leader without a lease, the scheduler decides whether it joins that round or waits for the next.
var racingReads = map[string]float64{
	transferInOneRange:                           1,
	"read-only transaction in two ranges":        1,
	"insert into a plain table with two indexes": 1,
	"scan of 20 records in two ranges":           2,
}

// historyTrips has the round trips that a row takes in addition if a range renews its ceiling during the read, so that
// the validation reads its history (rule C24).
var historyTrips = map[string]float64{
	"scan of 20 records in two ranges": 1, "scan of 12 ranges": 1, "scan of 48 ranges": 1,
	"scan of 12 ranges in reverse": 1, "scan of 12 hashed ranges": 1, "scan of 6 ranges in a transaction": 2,
}

// mostSteady returns the most round trips that are right in steady use.
func (o operation) mostSteady() float64 { return o.steady + historyTrips[o.name] }

// mostIdle returns the most round trips that are right on idle ranges.
func (o operation) mostIdle() float64 {
	return o.idle + max(racingReads[o.name], historyTrips[o.name])
}

// The rows are separated by empty lines, so that changes to neighbouring rows merge.
var operations = []operation{
	{"get", 1, 2, func(w *world) error { return errorOf(w.ks.Get(w.ctx, key(1, 0))) }},

	{"put", 2, 2, func(w *world) error { return errorOf(w.ks.Put(w.ctx, key(1, 0), one)) }},

	{"call on a key", 2, 2, func(w *world) error { return errorOf(counter.Call(w.ctx, w.key(1, 0), 1)) }},

	{"GetMany in three ranges", 2, 4, func(w *world) error {
		return errorOf(w.ks.GetMany(w.ctx, [][]byte{key(0, 0), key(1, 0), key(2, 0)}))
	}},

	{"view with one get", 2, 3, func(w *world) error {
		return errorOf(w.db.View(w.ctx, func(tx *client.ReadTx) error { return errorOf(tx.Get(w.key(1, 0))) }))
	}},

	{"read-only transaction in two ranges", 2, 4, func(w *world) error {
		return w.transact(func(tx *client.Tx) error { return errorOf(tx.GetMany(w.key(1, 0), w.key(2, 0))) })
	}},

	{"two puts in two ranges", 4, 4, func(w *world) error {
		return w.transact(func(tx *client.Tx) error {
			tx.Put(w.key(1, w.next()), one)
			tx.Put(w.key(2, w.next()), one)
			return nil
		})
	}},

	{transferInOneRange, 3, 4, func(w *world) error { return w.transfer(w.key(1, w.next()), w.key(1, w.next())) }},

	{"transfer in two ranges", 5, 6, func(w *world) error { return w.transfer(w.key(1, w.next()), w.key(2, w.next())) }},

	// The read waits for the previous transfer's lock. Its release takes half a round trip to the other leaseholder and one to
	// be replicated, and the client is back after one.
	{"transfer in two ranges, always the same keys", 5.5, 6, func(w *world) error { return w.transfer(w.key(1, 0), w.key(2, 0)) }},

	{"transfer in two ranges of a node, the same keys", 4, 5, func(w *world) error { return w.transfer(w.key(1, 0), w.key(4, 0)) }},

	{occasionalTransfer, 5, 6, func(w *world) error { return w.transfer(w.key(1, 0), w.key(2, 0)) }},

	{"procedure in its home range", 2, 2, func(w *world) error { return w.move(key(1, w.next()), key(1, w.next())) }},

	{"insert into a partition with two local indexes", 2, 2, func(w *world) error { return w.insert(seats, 1) }},

	{"insert into a new partition", 8, 9, func(w *world) error { return w.insert(seats, 2+w.inserted) }},

	{"insert into a plain table with two indexes", 7, 9, func(w *world) error { return w.insert(plainSeats, 1) }},

	{"scan of one range", 1, 2, func(w *world) error {
		return yields(perRange, w.ks.Scan(w.ctx, w.ks.Span(key(1, 0), key(2, 0))))
	}},

	{"scan of 20 records", 1, 2, func(w *world) error { return yields(20, w.ks.Scan(w.ctx, w.ks.All(), client.Limit(20))) }},

	{"scan of 20 records in two ranges", 4, 7, func(w *world) error {
		return yields(20, w.ks.Scan(w.ctx, w.ks.Span(key(1, perRange-10), nil), client.Limit(20)))
	}},

	{"scan of 12 ranges", 3, 6, func(w *world) error { return yields(12*perRange, w.ks.Scan(w.ctx, w.ks.All())) }},

	{"scan of 48 ranges", 3, 6, func(w *world) error { return yields(48*perRange, w.wide.Scan(w.ctx, w.wide.All())) }},

	{"scan of 12 ranges in reverse", 3, 6, func(w *world) error {
		return yields(12*perRange, w.ks.Scan(w.ctx, w.ks.All(), client.Reverse()))
	}},

	{"scan of 12 hashed ranges", 3, 6, func(w *world) error {
		return yields(12*perRange, w.hashed.Scan(w.ctx, w.hashed.All()))
	}},

	{"scan of 12 ranges in a view", 2, 3, func(w *world) error {
		return errorOf(w.db.View(w.ctx, func(tx *client.ReadTx) error { return yields(12*perRange, tx.Scan(w.ks.All())) }))
	}},

	{"scan of 6 ranges in a transaction", 6, 9, func(w *world) error {
		return w.transact(func(tx *client.Tx) error { return yields(6*perRange, tx.Scan(w.ks.Span(nil, key(6, 0)))) })
	}},

	{"scan of 12 ranges by a new client", 13, 13, func(w *world) error { return w.firstScan(w.ks, 12) }},

	{"scan of 48 ranges by a new client", 14, 14, func(w *world) error { return w.firstScan(w.wide, 48) }},

	{"count() of 12 ranges", 4, 4, func(w *world) error { return w.count(w.ks, 12) }},

	{"count() of 48 ranges", 4, 4, func(w *world) error { return w.count(w.wide, 48) }},

	{"range function on 12 ranges", 4, 4, func(w *world) error { return w.tally(w.ks, 12) }},

	{"range function on 48 ranges", 4, 4, func(w *world) error { return w.tally(w.wide, 48) }},

	{"map function on 12 ranges", 4, 4, func(w *world) error { return w.find(w.ks, 12) }},

	{"map function on 48 ranges", 4, 4, func(w *world) error { return w.find(w.wide, 48) }},

	{"pipeline on 12 ranges by a new client", 9, 9, func(w *world) error { return w.pipeline(w.ks, 12) }},

	{"pipeline on 48 ranges by a new client", 9, 9, func(w *world) error { return w.pipeline(w.wide, 48) }},

	{"unordered pipeline on 12 ranges", 7, 7, func(w *world) error { return w.selectRows(w.ks, 12) }},

	{"unordered pipeline on 48 ranges", 7, 7, func(w *world) error { return w.selectRows(w.wide, 48) }},

	{"export of 12 ranges", 2, 3, func(w *world) error { return w.export(w.ks, 12) }},

	{"export of 48 ranges", 2, 3, func(w *world) error { return w.export(w.wide, 48) }},

	{"backup of 12 ranges by a new client", 60, 60, func(w *world) error { return w.backup(w.ks) }},

	{"backup of 48 ranges by a new client", 61, 61, func(w *world) error { return w.backup(w.wide) }},
}

// contention is a row of the table of many callers on one key.
type contention struct {
	name    string
	callers int
	// floor is the least number of commits per round trip. It is a little below what the test measures.
	floor float64
	do    func(w *world, caller int) error
}

var contentions = []contention{
	{"puts of one key", 32, 15, func(w *world, _ int) error { return errorOf(w.ks.Put(w.ctx, key(3, 0), one)) }},

	{"calls on one key", 32, 15, func(w *world, caller int) error {
		stagger(caller)
		return errorOf(counter.Call(w.ctx, w.key(4, 0), 1))
	}},

	{"transfers that share a key, in one range", 16, 0.95, func(w *world, caller int) error {
		return w.transfer(w.key(5, 1+caller), w.key(5, 0))
	}},

	{"transfers that share a key, in two ranges", 16, 0.3, func(w *world, caller int) error {
		return w.transfer(w.key(6, caller), w.key(7, 0))
	}},

	{"puts with an Add to one key in another range", 16, 3.6, func(w *world, caller int) error {
		return w.transact(func(tx *client.Tx) error {
			tx.Put(w.key(8, caller), one)
			tx.Add(w.key(9, 0), 1)
			return nil
		})
	}},

	// With four callers, the wait for a lock stays below the second that an attempt has. Longer queues time out at random.
	{"Adds to two keys, in both orders", 4, 0.3, func(w *world, caller int) error {
		return w.inTurns(caller, addOne, w.key(0, 50), w.key(1, 50))
	}},

	{"Adds to three keys, in all orders", 16, 0.25, func(w *world, caller int) error {
		return w.inTurns(caller, addOne, w.key(0, 51), w.key(1, 51), w.key(2, 51))
	}},

	{"puts of two keys, in both orders", 4, 0.3, func(w *world, caller int) error {
		return w.inTurns(caller, func(tx *client.Tx, k client.Key) { tx.Put(k, one) }, w.key(0, 52), w.key(1, 52))
	}},

	{"Adds to a quiet and a busy key, in both orders", 16, 3.6, func(w *world, caller int) error {
		return w.inTurns(caller, addOne, w.key(8, 50+caller), w.key(9, 50))
	}},

	{"procedures that share a key in their home range", 32, 15, func(w *world, caller int) error {
		stagger(caller)
		return w.move(key(10, 0), key(10, 1+caller))
	}},
}

// stagger fixes the order of callers whose commands share log entries. An entry answers them at the same instant, so the
// scheduler would otherwise decide which of their next commands the sequencer holds back, and with that the rate.
func stagger(caller int) { time.Sleep(time.Duration(caller) * time.Microsecond) }

// registered are the native functions of the nodes.
var registered = append(functions.All(),
	udf.Inline(udf.Procedure("move", func(_ context.Context, tx txn.Tx, keys [2][]byte) (bool, error) {
		values, err := tx.GetMany(txn.Key{Keyspace: ordered, Key: keys[0]}, txn.Key{Keyspace: ordered, Key: keys[1]})
		if err != nil {
			return false, err
		}
		if err := tx.Put(ordered, keys[0], plus(values[0], -1)); err != nil {
			return false, err
		}
		return true, tx.Put(ordered, keys[1], plus(values[1], 1))
	}, udf.Keyspaces(ordered))),
	udf.Range("tally", udf.Aggregate[bool, int, int]{
		Init:   func(bool) (int, error) { return 0, nil },
		Add:    func(_ context.Context, n int, b udf.Batch) (int, error) { return n + b.Len(), nil },
		Merge:  func(a, b int) (int, error) { return a + b, nil },
		Result: func(n int) (int, error) { return n, nil },
	}),
)

var counter = client.NewFunc[int64, int64]("counter")

func (w *world) transact(f func(*client.Tx) error) error { return errorOf(w.db.Transact(w.ctx, f)) }

func (w *world) transfer(from, to client.Key) error {
	return w.transact(func(tx *client.Tx) error {
		items, err := tx.GetMany(from, to)
		if err != nil {
			return err
		}
		tx.Put(from, plus(items[0].Value, -1))
		tx.Put(to, plus(items[1].Value, 1))
		return nil
	})
}

// inTurns writes some keys in one transaction, in an order that depends on the caller.
func (w *world) inTurns(caller int, write func(*client.Tx, client.Key), keys ...client.Key) error {
	if caller/len(keys)%2 == 1 && len(keys) > 2 {
		slices.Reverse(keys)
	}
	return w.transact(func(tx *client.Tx) error {
		for i := range keys {
			write(tx, keys[(caller+i)%len(keys)])
		}
		return nil
	})
}

func addOne(tx *client.Tx, k client.Key) { tx.Add(k, 1) }

// move is a transfer as a procedure, whose home is the first key.
func (w *world) move(from, to []byte) error {
	return errorOf(client.NewFunc[[2][]byte, bool]("move").Call(w.ctx, w.ks.Home(from), [2][]byte{from, to}))
}

func (w *world) firstScan(ks *client.Keyspace, ranges int) error {
	return w.asNewClient(func(db *client.DB) error {
		ks := db.Keyspace(ks.Name())
		return yields(ranges*perRange, ks.Scan(w.ctx, ks.All()))
	})
}

func (w *world) count(ks *client.Keyspace, ranges int) error {
	result, err := w.db.Query(w.ctx, ks.All(), client.Query{})
	if err != nil {
		return err
	}
	return equal(fmt.Sprint([][]int{{ranges * perRange}}), fmt.Sprint(result.Rows))
}

func (w *world) tally(ks *client.Keyspace, ranges int) error {
	n, err := client.NewRangeFunc[bool, int]("tally").Run(w.ctx, ks.All(), true)
	if err != nil {
		return err
	}
	return equal(ranges*perRange, n)
}

func (w *world) find(ks *client.Keyspace, ranges int) error {
	return yields(ranges*perRange, client.NewRangeFunc[string, string]("find").Stream(w.ctx, ks.All(), "", client.KeyOrder()))
}

func (w *world) pipeline(ks *client.Keyspace, ranges int) error {
	return w.asNewClient(func(db *client.DB) error {
		return yields(ranges*perRange, db.QueryRows(w.ctx, db.Keyspace(ks.Name()).All(), client.Query{GroupBy: []string{"key"}}))
	})
}

func (w *world) selectRows(ks *client.Keyspace, ranges int) error {
	return yields(ranges*perRange, w.db.QueryRows(w.ctx, ks.All(), client.Query{Select: []string{"key"}}))
}

// export makes the requests of "locus export", whose package is internal to the command.
func (w *world) export(ks *client.Keyspace, ranges int) error {
	at, err := ks.Fresh(w.ctx, ks.All())
	if err != nil {
		return err
	}
	return yields(ranges*perRange, ks.Scan(w.ctx, ks.All(), client.AtTimestamp(at)))
}

func (w *world) backup(ks *client.Keyspace) error {
	dir, err := os.MkdirTemp(w.dir, "")
	if err != nil {
		return err
	}
	repository, err := backup.Open(dir, backup.Options{})
	if err != nil {
		return err
	}
	return w.asNewClient(func(db *client.DB) error {
		return errorOf(backup.Create(w.ctx, db, repository, backup.CreateOptions{Init: true, Keyspaces: []string{ks.Name()}}))
	})
}
