package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/readahead"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/record/packed"
)

const (
	// smallScan is the limit up to which a scan over several ranges first tries to get all its records from a few of
	// them.
	smallScan = 256
	// The default and the maximum of PageBytes.
	defaultPage, largestPage = 1 << 20, 8 << 20
	// All scans of a DB together have at most so many requests ahead in flight, and so many bytes buffered ahead. The
	// requests take at most half of what a node accepts on a stream.
	requestsAhead, bytesAhead = 512, 64 << 20
)

// Scan yields the records of a span in key order, all of them as of one timestamp. In a hash-partitioned keyspace a
// scan of the whole keyspace returns one bucket after another.
//
// By default, a scan is linearizable if it stays in one range, or if the span or the Limit ends within the first page
// of 1 MiB. A longer scan reads a FreshSnapshot; see Linearizable. With MaxStaleness and Eventual each range is read
// separately, as of its own time. Further options are AtTimestamp, Limit, Reverse, KeysOnly and PageBytes.
//
// The caller owns the items. If an error occurs, it is the last thing that is yielded. The scan ends before the next
// item when ctx ends. If ctx has no deadline, each page may take Options.Timeout, or twice that if it was
// requested ahead.
//
// A scan reads many ranges at once, so it may request records that the loop never reaches. Set a Limit if you need few.
//
// The loop may be slow: a scan that lasts more than half a minute holds its timestamp (see Hold) until it ends, for
// up to an hour. If the cluster grants no hold, the scan has to end within the retention window, 10 minutes by
// default.
func (k *Keyspace) Scan(ctx context.Context, span Span, opts ...ReadOption) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		if err := k.owns("span", span.ks); err != nil {
			yield(Item{}, err)
			return
		}
		ctx, trace := k.db.startTrace(ctx, "scan", k, "")
		var err, failed error
		defer func() { trace.end(err) }()
		err = k.withLayout(ctx, func(l *keys.Layout) error {
			s := scanner{ks: k, o: readOptionsOf(opts), layout: l}
			s.validates = s.o.validates()
			err := s.run(ctx, span, yield)
			if s.items > 0 {
				failed = k.explainGone(ctx, l, err) // items were yielded, so the scan can't start over
				return nil
			}
			return err
		})
		if err == nil {
			err = failed
		}
		if err != nil {
			yield(Item{}, err)
		}
	}
}

// scanner is the state of one scan.
type scanner struct {
	ks     *Keyspace
	o      readOptions
	layout *keys.Layout
	read   []*locuspb.ScanResponse // the first pages, which begin has read
	rest   *keys.Span              // the part of the span behind them; nil if the scan needs no more
	items  uint64                  // that were yielded
	fresh  bool                    // it has taken a fresh timestamp, because it needs several ranges
	// ahead reads what follows the pages in read. It may be nil.
	ahead *readahead.Window[*locuspb.ScanResponse]
	// validates makes a short scan of several ranges linearizable. A transaction validates its scans itself.
	validates bool
}

type (
	scanRequest = readahead.Request[*locuspb.ScanResponse]
	scanPage    = readahead.Page[*locuspb.ScanResponse]
)

func (s *scanner) run(ctx context.Context, span Span, yield func(Item, error) bool) error {
	whole, err := span.in(s.layout)
	if err != nil {
		return err
	}
	return s.runIn(ctx, whole, yield)
}

// runIn is run for a span of global keys.
func (s *scanner) runIn(ctx context.Context, whole keys.Span, yield func(Item, error) bool) error {
	if whole.Empty() {
		return nil
	}
	defer s.close()
	open := s.open
	if s.validates {
		open = s.openValidated
	}
	if err := open(ctx, whole); err != nil {
		return s.failed(err)
	}
	if at := s.o.consistency.GetTimestamp(); at != 0 && s.o.onTimestamp != nil {
		s.o.onTimestamp(Timestamp(at))
	}
	if s.more() && s.o.consistency.GetLevel() == locuspb.ConsistencyLevel_SNAPSHOT {
		defer s.ks.db.holdLater(ctx, Timestamp(s.o.consistency.Timestamp)).end()
	}
	for i, page := range s.read {
		s.read[i] = nil
		if more, err := s.emit(ctx, page, yield); err != nil || !more {
			return err
		}
	}
	for s.more() {
		page, err := s.ahead.Next(ctx)
		if err != nil {
			return s.failed(err)
		}
		if more, err := s.emit(ctx, page, yield); err != nil || !more {
			return err
		}
	}
	return nil
}

// open chooses the scan's timestamp, and begins to read.
func (s *scanner) open(ctx context.Context, whole keys.Span) error {
	if err := s.begin(ctx, whole); err != nil || s.rest == nil {
		return err
	}
	width := readahead.Wide
	if s.o.limit > 0 {
		width = readahead.Narrow
	}
	s.readAhead(ctx, *s.rest, width)
	return nil
}

// more reports whether pages follow those that were read.
func (s *scanner) more() bool { return s.ahead != nil && s.ahead.More() }

func (s *scanner) close() {
	if s.ahead != nil {
		s.ahead.Close()
		s.ahead = nil
	}
}

// fill adds to s.read until that exceeds the size of a page or the scan ends. It returns the size and number of the
// records that it has added.
func (s *scanner) fill(ctx context.Context) (size int, records uint64, _ error) {
	for s.more() && size <= s.o.page() {
		page, err := s.ahead.Next(ctx)
		if err != nil {
			return 0, 0, err
		}
		s.read = append(s.read, page)
		size += sizeOfPage(page)
		records += page.GetRecords()
	}
	return size, records, nil
}

// readAhead begins to read a span that follows the pages in s.read.
func (s *scanner) readAhead(ctx context.Context, span keys.Span, width int) {
	limit := s.o.limit
	if limit > 0 {
		for _, page := range s.read {
			limit -= page.GetRecords()
		}
	}
	s.ahead = readahead.Open(ctx, span, readahead.Options[*locuspb.ScanResponse]{
		Reverse: s.o.reverse, Limit: limit, PageBytes: s.o.page(), Width: width,
		Pool: &s.ks.db.ahead, Range: s.ks.db.driver.FirstRange, Fetch: fetcher{s.ks.db, s.o}.fetch,
	})
}

func (o *readOptions) page() int { return int(min(cmp.Or(o.pageBytes, defaultPage), largestPage)) }

func (s *scanner) failed(err error) error {
	if errors.Is(err, readahead.ErrNoProgress) {
		return badPage(err.Error())
	}
	s.ks.invalidateLayout(err)
	return public(err, s.ks)
}

// begin chooses the scan's timestamp, and sets s.read and s.rest.
//
// Rule L27: A scan's timestamp is fresh in every range that it yields records of, or passes.
// If one range answers everything, the first page is a linearizable read, and the following pages use its timestamp. A
// scan with a small limit then tries a fresh timestamp of the nearest ranges, and of ever more, so that it does not
// wake the others. It yields nothing before it knows that these ranges have enough records. All other scans take a
// fresh timestamp of the whole span.
//
// Without it: the scan continues into a range that has acknowledged a write above the timestamp, and misses the write.
//
// Tests: TestSplitBeforeTheFirstPage, TestL27SmallScansAreFresh.
func (s *scanner) begin(ctx context.Context, whole keys.Span) error {
	db, small := s.ks.db, s.o.limit > 0 && s.o.limit <= smallScan
	if s.o.consistency != nil {
		if first, known := db.driver.FirstRange(whole, s.o.reverse); small || known && first.ContainsSpan(whole) {
			_, err := s.readFirst(ctx, whole)
			return err
		}
		s.rest = &whole
		return nil
	}
	if small { // the first range may have enough, and then the client needs no other routes
		if done, err := s.tryFirst(ctx, whole); done || err != nil {
			return err
		}
	}
	located := db.driver.Do(ctx, clientcore.Op{Locate: &whole, Deadline: budget(ctx, db.o.Timeout)})
	if located.Err != nil {
		return located.Err
	}
	if !small && len(located.Tiles) == 1 {
		if done, err := s.tryFirst(ctx, whole); done || err != nil {
			return err
		}
	}
	if len(s.read) > 0 && len(s.read[0].GetResume()) == 0 {
		if enough, err := s.readNearest(ctx, located.Tiles); enough || err != nil {
			return err
		}
	}
	s.read, s.rest = nil, &whole
	return s.takeFresh(ctx, whole, len(located.Tiles))
}

// tryFirst reads the first page, and takes its timestamp if its range answers everything.
func (s *scanner) tryFirst(ctx context.Context, whole keys.Span) (done bool, _ error) {
	oneRange, err := s.readFirst(ctx, whole)
	if err != nil || !oneRange && s.rest != nil {
		return false, err
	}
	s.o.consistency = snapshotAt(Timestamp(s.read[0].GetReadTimestamp()))
	return true, nil
}

// freshForScan returns a fresh timestamp of a span. If its ranges are few, they prepare for the read meanwhile, which
// costs each idle one an entry. Of many ranges, the reader may never reach most.
func (db *DB) freshForScan(ctx context.Context, span keys.Span, ranges int) (Timestamp, error) {
	if ranges <= readahead.Wide {
		return db.freshForReads(ctx, nil, []keys.Span{span})
	}
	return db.freshOfMany(ctx, span)
}

func (s *scanner) takeFresh(ctx context.Context, span keys.Span, ranges int) error {
	at, err := s.ks.db.freshForScan(ctx, span, ranges)
	if err == nil {
		s.o.consistency, s.fresh = snapshotAt(at), true
	}
	return err
}

// readFirst reads the first page of a span, and reports whether its range has the whole span.
func (s *scanner) readFirst(ctx context.Context, span keys.Span) (oneRange bool, _ error) {
	resp, covered, err := fetcher{s.ks.db, s.o}.ask(ctx, scanRequest{Span: span, Bytes: s.o.page(), Limit: s.o.limit})
	if err != nil {
		return false, err
	}
	s.read = append(s.read, resp)
	if next := nextKey(resp, span, covered, s.o.limit, s.o.reverse); len(next) > 0 {
		_, rest, ok := readahead.Cut(span, next, s.o.reverse)
		if !ok {
			return false, readahead.ErrNoProgress
		}
		s.rest = &rest
	}
	return covered.ContainsSpan(span), nil
}

// readNearest tries to read as many records as the limit allows from a few of the tiles, but no more than a page of
// them.
func (s *scanner) readNearest(ctx context.Context, tiles []keys.Span) (enough bool, _ error) {
	const widening = 8
	for n, size := readahead.Narrow, 0; n < len(tiles) && size <= s.o.page(); n *= widening {
		near := keys.Span{Start: tiles[0].Start, End: tiles[n-1].End}
		if s.o.reverse {
			near = keys.Span{Start: tiles[len(tiles)-n].Start, End: tiles[len(tiles)-1].End}
		}
		s.read = nil
		s.rest = nil
		err := s.takeFresh(ctx, near, n)
		if err != nil {
			return false, err
		}
		s.readAhead(ctx, near, n)
		var records uint64
		size, records, err = s.fill(ctx)
		s.close()
		if err != nil || records >= s.o.limit {
			return err == nil, err
		}
	}
	return false, nil
}

// fresh returns a timestamp at or above every write to the span that was acknowledged before (rule C2).
func (db *DB) fresh(ctx context.Context, span keys.Span) (Timestamp, error) {
	done := db.driver.Do(ctx, clientcore.Op{
		Fresh: &span, Deadline: budget(ctx, db.o.Timeout), Token: tokenOf(ctx),
	})
	return Timestamp(done.Timestamp), done.Err
}

// fetcher requests the pages of a scan. It is safe for concurrent use.
type fetcher struct {
	db *DB
	o  readOptions
}

// ask requests a page, and returns it with the part of the span that its range has.
func (f fetcher) ask(ctx context.Context, r scanRequest) (_ *locuspb.ScanResponse, covered keys.Span, _ error) {
	if ctx.Err() != nil {
		return nil, covered, transport.ContextError(ctx)
	}
	d := f.db.driver.Do(ctx, clientcore.Op{
		Request: &locuspb.Request{
			Consistency: f.o.consistency,
			Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{
				Span:    &locuspb.Span{Start: r.Span.Start, End: r.Span.End},
				Reverse: f.o.reverse, Limit: r.Limit, MaxBytes: uint64(r.Bytes), KeysOnly: f.o.keysOnly,
			}},
		},
		Deadline: budget(ctx, f.db.o.Timeout), Token: tokenOf(ctx),
	})
	if d.Err == nil && r.Limit > 0 && d.Response.GetScan().GetRecords() > r.Limit {
		d.Err = badPage("more records than asked for")
	}
	return d.Response.GetScan(), d.Covered, d.Err
}

func (f fetcher) fetch(ctx context.Context, r scanRequest) (scanPage, error) {
	resp, covered, err := f.ask(ctx, r)
	next := nextKey(resp, r.Span, covered, r.Limit, f.o.reverse)
	return scanPage{Data: resp, Bytes: sizeOfPage(resp), Records: resp.GetRecords(), Next: next}, err
}

// nextKey returns readahead.Page.Next for the response to a request for a span.
func nextKey(resp *locuspb.ScanResponse, span, covered keys.Span, limit uint64, reverse bool) []byte {
	switch {
	case limit > 0 && resp.GetRecords() == limit:
		return nil
	case len(resp.GetResume()) > 0:
		return resp.Resume
	case covered.ContainsSpan(span):
		return nil
	case reverse:
		return covered.Start
	}
	return covered.End
}

func sizeOfPage(resp *locuspb.ScanResponse) (bytes int) {
	for _, batch := range resp.GetBatches() {
		bytes += len(batch)
	}
	return bytes
}

func badPage(what string) error {
	return &InternalError{Reason: "a node answered a scan with " + what}
}

// emit yields the records of a page; false if the caller has left the loop, or the limit is reached.
func (s *scanner) emit(ctx context.Context, m *locuspb.ScanResponse, yield func(Item, error) bool) (bool, error) {
	records := uint64(0)
	for _, batch := range m.GetBatches() {
		// Each item gets a copy of its bytes (own), so the caller owns it.
		r := packed.NewReader(batch)
		for r.Next() {
			user, err := s.layout.Decode(r.Key())
			if err != nil {
				return false, badPage(fmt.Sprintf("a key of another keyspace: %v", err))
			}
			records++
			item := Item{Key: user, Value: r.Value(), Timestamp: Timestamp(r.Timestamp()), Expires: Timestamp(r.Expires())}
			item.own()
			if err := s.ks.db.interrupted(ctx); err != nil {
				return false, err
			}
			s.items++
			if !yield(item, nil) || s.items == s.o.limit {
				return false, nil
			}
		}
		if err := r.Err(); err != nil {
			return false, badPage(fmt.Sprintf("a batch that can't be read: %v", err))
		}
	}
	if records != m.GetRecords() {
		return false, badPage(fmt.Sprintf("%d records where it counted %d", records, m.GetRecords()))
	}
	return true, nil
}

// own copies the item's bytes, so that an item that the caller keeps does not keep the whole page in memory.
func (i *Item) own() {
	buf := make([]byte, len(i.Key)+len(i.Value))
	n := copy(buf, i.Key)
	copy(buf[n:], i.Value)
	i.Key, i.Value = buf[:n:n], buf[n:]
}
