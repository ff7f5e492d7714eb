package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// lockFinder finds the distributed locks of a keyspace. The caller must call close.
type lockFinder struct {
	ks     *Keyspace
	atOnce int // see lockRequestsAtOnce
	layout *keys.Layout
	// names has all locks that have a record at the timestamp at, and perhaps some that had one before.
	names   map[string]bool
	at      Timestamp
	changes *Watcher // nil until a hash-partitioned keyspace is updated for the second time
}

// update brings the names to a fresh timestamp. The search of a hash-partitioned keyspace can take a request for each bucket,
// so it is made only once, and later updates read the changes.
func (f *lockFinder) update(ctx context.Context) error {
	at, err := f.ks.db.fresh(ctx, f.layout.All())
	if err != nil {
		return public(err, f.ks)
	}
	if f.names == nil {
		f.names = make(map[string]bool)
	}
	var mu sync.Mutex
	add := func(key, value []byte) {
		if lockqueue.IsRecord(key, value) {
			mu.Lock()
			defer mu.Unlock()
			f.names[lockqueue.NameOf(key)] = true
		}
	}
	if f.at != 0 && f.layout.Partition == keys.PartitionHash {
		err = f.follow(ctx, at, add)
	} else {
		err = scanPrefix(ctx, f.ks, f.layout, at, f.atOnce, []byte(lockqueue.KeyPrefix), func(item Item) { add(item.Key, item.Value) })
	}
	if err == nil {
		f.at = at
	}
	return err
}

// follow passes the changes up to a timestamp to add.
func (f *lockFinder) follow(ctx context.Context, to Timestamp, add func(key, value []byte)) (err error) {
	if f.changes == nil {
		where := Where(fmt.Sprintf("key startsWith %q", lockqueue.KeyPrefix))
		f.changes, err = f.ks.Watch(context.WithoutCancel(ctx), f.ks.All(), From(f.at), where, Resolved(minResolved), NoExpiries())
		if err != nil {
			return err
		}
	}
	defer context.AfterFunc(ctx, f.changes.Close)()
	for c, err := range f.changes.Changes() {
		if err != nil || c.Kind == Mark && c.Timestamp >= to {
			return err
		}
		add(c.Key, c.Value)
	}
	return transport.ContextError(ctx)
}

func (f *lockFinder) close() {
	if f != nil && f.changes != nil {
		f.changes.Close()
	}
}

// queues returns the Queue of each lock that has one, as of the last update.
func (f *lockFinder) queues(ctx context.Context) (map[string][]byte, error) {
	var wanted [][]byte
	for name := range f.names {
		wanted = append(wanted, lockqueue.QueueKey(name))
	}
	items, err := f.ks.GetMany(ctx, wanted, AtTimestamp(f.at))
	queues := make(map[string][]byte)
	for i, item := range items {
		if lockqueue.IsRecord(wanted[i], item.Value) {
			queues[lockqueue.NameOf(wanted[i])] = item.Value
		}
	}
	return queues, err
}

// scanPrefix calls f, possibly concurrently, for the records that have a prefix. In a hash-partitioned keyspace they can be in
// any bucket, so it seeks to the prefix in each bucket that has records.
func scanPrefix(ctx context.Context, ks *Keyspace, l *keys.Layout, at Timestamp, atOnce int, prefix []byte, f func(Item)) error {
	scan := func(ctx context.Context, span keys.Span, f func(Item), opts ...ReadOption) error {
		s := scanner{ks: ks, layout: l, o: readOptionsOf(append(opts, AtTimestamp(at)))}
		return s.runIn(ctx, span, func(item Item, _ error) bool { f(item); return true })
	}
	if l.Partition != keys.PartitionHash {
		return scan(ctx, keys.PrefixSpan(l.Encode(prefix)), f)
	}
	head := keys.KeyspacePrefix(l.ID)
	in := func(bucket int) keys.Span {
		return keys.PrefixSpan(slices.Concat(head, binary.BigEndian.AppendUint16(nil, uint16(bucket)), prefix))
	}
	// visit finds the first record that can matter in some buckets, and returns the buckets that are left after it.
	visit := func(ctx context.Context, b buckets) (left buckets, err error) {
		var next []byte
		err = scan(ctx, keys.Span{Start: in(b.from).Start, End: in(b.to - 1).End}, func(item Item) { next = l.Encode(item.Key) }, Limit(1), KeysOnly())
		if err != nil || next == nil {
			return left, err
		}
		bucket := int(binary.BigEndian.Uint16(next[len(head):]))
		if bytes.Compare(next, in(bucket).Start) < 0 {
			return buckets{bucket, b.to}, nil
		}
		if in(bucket).Contains(next) {
			err = scan(ctx, in(bucket), f)
		}
		return buckets{bucket + 1, b.to}, err
	}
	// Each round halves what is left, so an empty keyspace takes one request, and a full one few round trips.
	for round := []buckets{{0, 1 << 16}}; len(round) > 0; {
		left := make([]buckets, len(round))
		if err := parallel.Limited(ctx, len(round), atOnce, func(ctx context.Context, i int) (err error) {
			left[i], err = visit(ctx, round[i])
			return err
		}); err != nil {
			return err
		}
		round = round[:0]
		for _, b := range left {
			middle := (b.from + b.to) / 2
			round = append(round, buckets{b.from, middle}, buckets{middle, b.to})
		}
		round = slices.DeleteFunc(round, func(b buckets) bool { return b.from == b.to })
	}
	return nil
}

// buckets is the interval [from, to) of the buckets of a hash-partitioned keyspace.
type buckets struct{ from, to int }

// lockRequestsAtOnce bounds the requests for the locks of one keyspace. Each move searches two keyspaces, and all moves
// together leave half of the client's queue free. A few moves count as eight, so that they leave more.
func (db *DB) lockRequestsAtOnce(moves int) int {
	return max(1, cmp.Or(max(db.o.MaxInFlight, 0), clientcore.DefaultMaxOps)/4/min(max(moves, 8), locksMovedAtOnce))
}
