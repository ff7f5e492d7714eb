package client

import (
	"bytes"
	"context"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/clientcore"
	"github.com/locuskv/locus/internal/keys"
)

// getsAtOnce is how many keys of a GetMany are requested at a time.
const getsAtOnce = 1024

// GetMany reads several keys as of one timestamp. It sees every write that was acknowledged before it began; of
// concurrent writes it sees those below the timestamp, for all keys alike. AtTimestamp sets the timestamp. With
// MaxStaleness and Eventual each key is read separately, as of its own time. Other options are ignored.
//
// The result has one item per key, in the order of the keys; a key may occur twice. If a key does not exist or has
// expired, its item has a nil Value. The value of a record that exists is never nil. If any key can't be read,
// GetMany returns only an error.
//
// GetMany takes two rounds of requests, whatever the number of ranges: one to get the timestamp from the leaseholders
// of the ranges concerned, and one for the keys. Requests to the same node are sent together, up to 512 in a message. A
// range has to write to its log before it can be read at a new timestamp. So GetMany with two keys takes longer than
// two calls of Get, but those may see different moments. A single key takes one round, like Get. More than 1,024 keys
// are requested 1,024 at a time. All items are in memory at once, so use several calls if values are large. If ctx has
// no deadline, each round may take Options.Timeout.
func (k *Keyspace) GetMany(ctx context.Context, wanted [][]byte, opts ...ReadOption) ([]Item, error) {
	for _, key := range wanted {
		if err := checkKey(key); err != nil {
			return nil, err
		}
	}
	g := getter{ks: k, keys: wanted, consistency: readOptionsOf(opts).consistency}
	ctx, trace := k.db.startTrace(ctx, "get_many", k, "")
	err := k.withLayout(ctx, func(l *keys.Layout) error { return g.run(ctx, l) })
	if trace.end(err); err != nil {
		return nil, err
	}
	return g.items, nil
}

// getter is the state of one GetMany.
type getter struct {
	ks          *Keyspace
	keys        [][]byte
	consistency *locuspb.Consistency // nil: a fresh timestamp
	items       []Item
}

func (g *getter) run(ctx context.Context, l *keys.Layout) error {
	db := g.ks.db
	global := make([][]byte, len(g.keys))
	for i, key := range g.keys {
		global[i] = l.Encode(key)
	}
	consistency := g.consistency
	if consistency == nil && len(global) > 1 { // a single key needs no common timestamp
		at, err := g.ks.freshKeys(ctx, global)
		if err != nil {
			return err
		}
		consistency = snapshotAt(at)
	}
	g.items = make([]Item, 0, len(g.keys))
	return g.failed(db.doMany(ctx, gets(ctx, global, consistency), func(d *clientcore.Done) {
		item := Item{Key: bytes.Clone(g.keys[len(g.items)])}
		if x := d.Response.GetGet(); x.GetFound() {
			item.Value, item.Timestamp, item.Expires = nonNil(x.Value), Timestamp(x.Timestamp), Timestamp(x.Expires)
		}
		g.items = append(g.items, item)
	}))
}

// gets returns the operations that read some global keys.
func gets(ctx context.Context, global [][]byte, c *locuspb.Consistency) []clientcore.Op {
	ops := make([]clientcore.Op, len(global))
	for i, key := range global {
		ops[i] = clientcore.Op{Token: tokenOf(ctx), Request: &locuspb.Request{
			Consistency: c, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}},
		}}
	}
	return ops
}

// doMany runs any number of operations, getsAtOnce at a time, and calls f with their results in order. It ends at the first error,
// after the results of the operations before the one that has failed.
func (db *DB) doMany(ctx context.Context, ops []clientcore.Op, f func(*clientcore.Done)) error {
	atOnce := getsAtOnce
	if n := db.o.MaxInFlight; n > 0 {
		atOnce = min(atOnce, max(n/2, 1))
	}
	for some := range slices.Chunk(ops, atOnce) {
		answers, err := db.driver.DoAll(ctx, some, budget(ctx, db.o.Timeout))
		for i := 0; i < len(answers) && answers[i].Err == nil; i++ {
			f(&answers[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *getter) failed(err error) error {
	g.ks.invalidateLayout(err)
	return public(err, g.ks)
}

// GetMany is Keyspace.GetMany at the snapshot's timestamp.
func (k *SnapshotKeyspace) GetMany(ctx context.Context, wanted [][]byte) ([]Item, error) {
	return k.ks.GetMany(ctx, wanted, AtTimestamp(k.at))
}
