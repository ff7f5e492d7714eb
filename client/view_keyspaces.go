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

// View is DB.ViewAvailable for a function that reads only some keyspaces. While their ranges answer, it asks no others.
// It returns the snapshot's timestamp also if f fails. If a read finds that a keyspace has been replaced, f runs again,
// because the timestamp is fresh only for its predecessor.
func (r raw) View(ctx context.Context, o rawclient.ViewOptions, f func(*ReadTx) error) (at Timestamp, err error) {
	asked := make([]keys.Layout, len(o.Keyspaces))
	_, err = r.db.view(ctx, f, func(tx *ReadTx) (err error) {
		if o.Read != nil {
			tx.observer = &readObserver{o.Read}
		}
		if at = r.db.freshOfKeyspaces(tx.ctx, o.Keyspaces, asked); at == 0 {
			at, *tx.unavailable, err = r.db.freshOfAvailable(tx.ctx)
		}
		tx.at = at
		return err
	})
	for i, name := range o.Keyspaces {
		if l := r.db.Keyspace(name).layout.Load(); l != nil && asked[i].ID != 0 && asked[i].ID != l.ID {
			return r.View(ctx, o, f)
		}
	}
	return at, err
}

// Fork returns a transaction on the same snapshot, whose failed reads do not fail tx.
func (raw) Fork(tx *ReadTx) *ReadTx {
	return &ReadTx{ctx: tx.ctx, db: tx.db, at: tx.at, unavailable: tx.unavailable, observer: tx.observer}
}

// freshOfKeyspaces returns a fresh timestamp of some keyspaces, or 0 if their leaseholders cannot give one within a second.
// It stores their layouts in asked.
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
			each[i], err = db.freshForScan(ctx, l.All(), len(db.tilesOf(ctx, []keys.Span{l.All()})))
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
func (o *readObserver) scanned(ctx context.Context, span Span, options readOptions, items iter.Seq2[Item, error]) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		var (
			covered keys.Span
			expires Timestamp
			count   uint64
		)
		l, err := span.ks.resolveAgain(ctx, nil)
		if err == nil {
			covered, err = span.in(l)
		}
		if err != nil {
			yield(Item{}, public(err, span.ks))
			return
		}
		for item, err := range items {
			if err != nil {
				yield(item, err)
				break
			}
			if item.Expires != 0 && (expires == 0 || item.Expires < expires) {
				expires = item.Expires
			}
			last := l.Encode(item.Key) // the loop may modify the item
			count++
			if yield(item, nil) && count != options.limit {
				continue
			}
			if options.reverse {
				covered.Start = last
			} else {
				covered.End = keys.Next(last)
			}
			break
		}
		o.read(covered, hlc.Timestamp(expires))
	}
}
