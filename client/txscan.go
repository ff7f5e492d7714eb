package client

import (
	"bytes"
	"context"
	"iter"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// Scan yields the records of a span as Keyspace.Scan does, with the writes that the transaction has made before the loop began. It
// takes the options Limit, Reverse, KeysOnly and PageBytes.
//
// The transaction commits only if nobody else has changed, added or deleted a record in the part of the span that the loop has
// passed. So leave the loop, or set a Limit, as early as possible.
func (tx *Tx) Scan(span Span, opts ...ReadOption) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		tx.mu.Lock()
		defer tx.mu.Unlock()
		unlocked := func(item Item, err error) bool {
			tx.mu.Unlock()
			defer tx.mu.Lock()
			return yield(item, err)
		}
		pass := func(item Item) (more bool) {
			if more = unlocked(item, nil); more {
				tx.checkOpen()
			}
			return more
		}
		if err := tx.scan(span, readOptionsOf(opts), pass); err != nil {
			unlocked(Item{}, tx.readFailed(err))
		}
	}
}

// txScan is a scan of a transaction.
type txScan struct {
	txKeyspace
	o     readOptions
	whole keys.Span
	// span is the part that the loop has passed, and records are those that the cluster had there, in the order of the scan.
	span    keys.Span
	records []*locuspb.Read
	at      Timestamp // of the records
	// own has the transaction's writes that the loop has yet to pass, and left is how many more items the limit allows.
	own   []*locuspb.Mutation
	left  uint64
	yield func(Item) bool

	cancel context.CancelFunc
}

func (tx *Tx) scan(span Span, o readOptions, yield func(Item) bool) error {
	k, err := tx.keyspace("span", span.ks)
	if err != nil {
		return err
	}
	if o.consistency != nil || span.at != 0 {
		return &InvalidArgumentError{Reason: "a transaction reads the newest data: its scans take no timestamp, snapshot or staleness"}
	}
	whole, err := span.in(k.layout)
	if err != nil || whole.Empty() {
		return err
	}
	if err := tx.count(whole.Start); err != nil {
		return err
	}
	if err := tx.reserveSpan(whole); err != nil {
		return err
	}
	if err := tx.resolveAddsIn(whole); err != nil {
		return err
	}
	// A scan sees only applied writes, so it would miss those of the predecessor whose proposed write the run has read.
	// If that write is lost, the end of the run finds out again.
	if _, err := tx.confirm(); err != nil {
		return err
	}
	s := &txScan{txKeyspace: k, o: o, whole: whole, span: keys.Span{Start: whole.Start, End: whole.Start}, left: o.limit, yield: yield}
	for _, m := range tx.request.Mutations {
		if whole.Contains(m.Key) {
			s.own = append(s.own, &locuspb.Mutation{Key: m.Key, Value: m.Value, Delete: m.Delete, TtlMs: m.TtlMs, ExpiresMs: m.ExpiresMs})
		}
	}
	slices.SortFunc(s.own, func(a, b *locuspb.Mutation) int { return s.compare(a.Key, b.Key) })
	tx.scans = append(tx.scans, s)
	ctx, cancel := context.WithCancel(tx.ctx)
	s.cancel = cancel
	return s.run(ctx, tx)
}

func (s *txScan) run(ctx context.Context, tx *Tx) (failed error) {
	from := scanner{ks: s.Keyspace, o: s.o, layout: s.layout}
	if s.o.limit > 0 {
		from.o.limit += uint64(len(s.own)) // each may hide a record
	}
	// With iter.Pull the function may return before the scan does, so each record notes the read.
	noteRead := func() {
		s.at = Timestamp(from.o.consistency.GetTimestamp())
		tx.readAt, tx.mustCheck = s.at, tx.mustCheck || from.fresh
	}
	more := true
	next := func(item Item, _ error) bool {
		noteRead()
		key := s.layout.Encode(item.Key)
		for more && len(s.own) > 0 && s.compare(s.own[0].Key, key) < 0 {
			more = s.passOwn()
		}
		if !more {
			return false
		}
		if failed = tx.count(key); failed != nil {
			return false
		}
		s.records = append(s.records, &locuspb.Read{Key: key, Timestamp: uint64(item.Timestamp)})
		if len(s.own) > 0 && bytes.Equal(s.own[0].Key, key) {
			more = s.passOwn()
		} else {
			more = s.pass(key, item)
		}
		return more
	}
	var err error
	id := spanID{string(s.whole.Start), string(s.whole.End)}
	found, prefetched := tx.prefetched[id]
	delete(tx.prefetched, id)
	if !prefetched {
		err = from.runIn(ctx, s.whole, next)
	} else {
		from.o.consistency = snapshotAt(found.at)
		if len(found.items) > 0 {
			next(found.items[0], nil)
		}
	}
	noteRead()
	if err != nil {
		if isKeyspaceNotFound(err) {
			tx.noteDropped(s.layout.ID)
		}
		return err
	}
	for more && failed == nil && len(s.own) > 0 {
		more = s.passOwn()
	}
	if more && failed == nil {
		s.span = s.whole
	}
	return failed
}

// compare compares global keys in the order of the scan.
func (s *txScan) compare(a, b []byte) int {
	if s.o.reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b)
}

// passOwn is pass for the transaction's next write.
func (s *txScan) passOwn() (more bool) {
	m := s.own[0]
	s.own = s.own[1:]
	item := itemOf(m)
	item.Key, item.Value = bytes.Clone(m.Key[s.layout.HeaderLen():]), bytes.Clone(item.Value)
	if s.o.keysOnly && !m.Delete {
		item.Value = []byte{}
	}
	return s.pass(m.Key, item)
}

// pass moves past a global key, and yields its item unless that has no value.
func (s *txScan) pass(key []byte, item Item) (more bool) {
	s.span = spanUpTo(s.whole, key, s.o.reverse)
	if item.Value == nil {
		return true
	}
	s.left--
	return s.yield(item) && (s.o.limit == 0 || s.left > 0)
}

// ascending returns the records in key order.
func (s *txScan) ascending() []*locuspb.Read {
	records := slices.Clone(s.records)
	if s.o.reverse {
		slices.Reverse(records)
	}
	return records
}

// reads returns what the scan has read, as a request says it.
func (s *txScan) reads() []*locuspb.Read {
	if s.span.Empty() {
		return nil
	}
	reads := s.ascending()
	if len(reads) == 0 || !bytes.Equal(reads[0].Key, s.span.Start) {
		reads = slices.Insert(reads, 0, &locuspb.Read{Key: s.span.Start})
	}
	end := s.span.End
	for _, r := range slices.Backward(reads) {
		r.End, end = end, r.Key
	}
	return reads
}

// changedAt returns a global key whose record at a timestamp is not what the scan has found; nil if there is none.
func (s *txScan) changedAt(ctx context.Context, at Timestamp) (changed []byte, err error) {
	records := s.ascending()
	again := scanner{ks: s.Keyspace, layout: s.layout, o: readOptions{consistency: snapshotAt(at), keysOnly: true, limit: uint64(len(records) + 1)}}
	err = again.runIn(ctx, s.span, func(item Item, _ error) bool {
		switch key := s.layout.Encode(item.Key); {
		case len(records) == 0 || bytes.Compare(key, records[0].Key) < 0:
			changed = key
		case !bytes.Equal(key, records[0].Key) || uint64(item.Timestamp) != records[0].Timestamp:
			changed = records[0].Key
		default:
			records = records[1:]
		}
		return changed == nil
	})
	if err == nil && changed == nil && len(records) > 0 {
		changed = records[0].Key
	}
	return changed, err
}
