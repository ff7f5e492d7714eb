package client

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/coverage"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// View is DB.ViewAvailable for a function that reads only some keyspaces. As long as the ranges of those keyspaces
// answer, it asks no other ranges. It returns the snapshot's timestamp even if f fails. If a read finds that a keyspace
// has been replaced, f runs again, because the timestamp is fresh only for the old keyspace.
func (r raw) View(ctx context.Context, o rawclient.ViewOptions, f func(*ReadTx) error) (at Timestamp, err error) {
	asked := make([]keys.Layout, len(o.Keyspaces))
	_, err = r.db.runReadTx(ctx, f, func(tx *ReadTx) (err error) {
		if o.Read != nil {
			tx.observer = &readObserver{o.Read}
		}
		at = r.db.freshOfKeyspaces(tx.ctx, o.Keyspaces, asked)
		if at == 0 {
			at, *tx.unavailable, err = r.db.freshOfAvailable(tx.ctx)
		}
		tx.at = at
		return err
	})

	for i, name := range o.Keyspaces {
		current := r.db.Keyspace(name).layout.Load()
		replaced := current != nil && asked[i].ID != 0 && asked[i].ID != current.ID
		if replaced {
			return r.View(ctx, o, f)
		}
	}
	return at, err
}

// Fork returns a transaction on the same snapshot, whose failed reads do not fail tx.
func (raw) Fork(tx *ReadTx) *ReadTx {
	return &ReadTx{ctx: tx.ctx, db: tx.db, at: tx.at, unavailable: tx.unavailable, observer: tx.observer}
}

// freshOfKeyspaces returns a timestamp that is fresh for the named keyspaces, and stores their layouts in asked. It
// returns 0 if a name is a prefix with "*", if none of the keyspaces exists, or if their leaseholders cannot give a
// timestamp within a second.
func (db *DB) freshOfKeyspaces(ctx context.Context, names []string, asked []keys.Layout) Timestamp {
	if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, "*") }) {
		return 0
	}

	ctx, cancel := context.WithTimeout(ctx, coverage.CommitWithin)
	defer cancel()
	each := make([]Timestamp, len(names))
	err := parallel.All(len(names), func(i int) (err error) {
		err = db.Keyspace(names[i]).withLayout(ctx, func(l *keys.Layout) (err error) {
			asked[i] = *l
			tiles := db.tilesOf(ctx, []keys.Span{l.All()})
			each[i], err = db.freshForScan(ctx, l.All(), len(tiles))
			return err
		})
		if isKeyspaceNotFound(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return 0
	}
	return slices.Max(each)
}

// readObserver tells rawclient.ViewOptions.Read what a ReadTx has read.
type readObserver struct {
	read func(keys.Span, hlc.Timestamp)
}

// got reports the keys of a get, unless o is nil.
func (o *readObserver) got(l *keys.Layout, wanted [][]byte, items []Item) {
	if o == nil {
		return
	}
	for i, key := range wanted {
		global := l.Encode(key)
		o.read(keys.Span{Start: global, End: keys.Next(global)}, hlc.Timestamp(items[i].Expires))
	}
}

// scanned passes on the items of a scan, and then reports the part of its span that they cover.
func (o *readObserver) scanned(
	ctx context.Context, span Span, options readOptions, items iter.Seq2[Item, error],
) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		var covered keys.Span
		l, err := span.ks.resolveAgain(ctx, nil)
		if err == nil {
			covered, err = span.in(l)
		}
		if err != nil {
			yield(Item{}, public(err, span.ks))
			return
		}

		var expires Timestamp // the earliest expiry among the items, or 0
		var count uint64
		for item, err := range items {
			if err != nil {
				yield(item, err)
				break
			}
			expiresFirst := item.Expires != 0 && (expires == 0 || item.Expires < expires)
			if expiresFirst {
				expires = item.Expires
			}
			last := l.Encode(item.Key) // before the yield, because the caller may modify the item
			count++
			if yield(item, nil) && count != options.limit {
				continue
			}

			// The scan has stopped early, so it covers the span only as far as this item.
			covered = spanUpTo(covered, last, options.reverse)
			break
		}
		o.read(covered, hlc.Timestamp(expires))
	}
}
