package client

import (
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/txn"
)

// This file implements tables.BulkTx, which has the documentation of the methods.

// scansAtOnce is the concurrency of PrefetchSpans.
const scansAtOnce = 256

// spanID is a span of global keys as the key of a map.
type spanID struct{ start, end string }

// prefetch is what a span had at a timestamp.
type prefetch struct {
	items []Item
	at    Timestamp
}

// AssumeAbsent records the keys as read and absent, without reading them.
//
// Rule T50: An assumed or prefetched read is validated like any other.
// It joins the read set, so a wrong assumption is a conflict. A run that commits nothing checks its reads even if this
// is the only one (rule T14).
//
// Without it: an import overwrites a record that it took to be absent, and leaves that record's index entries behind.
//
// Tests: in internal/suites/tables, TestT50….
func (p portableTx) AssumeAbsent(keys ...txn.Key) error {
	tx := p.tx
	tx.mu.Lock()
	defer tx.mu.Unlock()

	tx.mustCheck = true
	for _, k := range keys {
		global, err := tx.encode(p.key(k.Keyspace, k.Key))
		if err != nil {
			return tx.readFailed(err)
		}
		if _, read := tx.got[string(global)]; read {
			continue
		}

		err = tx.count(global)
		tx.got[string(global)] = Item{} // the key joins the read set even if it exceeds a limit
		if err != nil {
			return tx.readFailed(err)
		}
	}
	return nil
}

// PrefetchSpans ignores errors. It leaves out a span that it cannot read, so the later scan of that span reports them.
func (p portableTx) PrefetchSpans(prefixes []txn.Key) {
	tx := p.tx
	tx.mu.Lock()
	defer tx.mu.Unlock()

	// Only a span with at most one record is kept, so a limit of two records is enough to decide.
	spans := make([]spanID, len(prefixes))
	found := make([]prefetch, len(prefixes))
	scans, ctx := errgroup.WithContext(tx.ctx)
	scans.SetLimit(scansAtOnce)
	for i, prefix := range prefixes {
		k, err := tx.keyspace("span", p.db.Keyspace(prefix.Keyspace))
		if err != nil {
			break
		}
		scans.Go(func() error {
			whole, err := k.Span(prefix.Key, txn.Prefix(prefix.Key).End).in(k.layout)
			if err != nil {
				return err
			}
			from := scanner{ks: k.Keyspace, layout: k.layout, o: readOptions{limit: 2}}
			err = from.runIn(ctx, whole, func(item Item, _ error) bool {
				found[i].items = append(found[i].items, item)
				return true
			})
			found[i].at = Timestamp(from.o.consistency.GetTimestamp())
			if err == nil && len(found[i].items) <= 1 {
				spans[i] = spanID{string(whole.Start), string(whole.End)}
			}
			return err
		})
	}
	_ = scans.Wait()

	tx.prefetched = make(map[spanID]prefetch, len(spans))
	tx.mustCheck = true
	for i, span := range spans {
		tx.prefetched[span] = found[i] // a span that was left out has the zero spanID, which no scan looks up
	}
}

func (p portableTx) Written() (keys, bytes int) {
	p.tx.mu.Lock()
	defer p.tx.mu.Unlock()
	return len(p.tx.written), p.tx.size
}

func (portableTx) OverLimit(err error) bool { return errors.As(err, new(*LimitError)) }
