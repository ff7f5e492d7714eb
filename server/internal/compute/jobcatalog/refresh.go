package jobcatalog

import (
	"context"
	"fmt"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/placement"
)

// Ranges is the part of *kvclient.Client that reads the keyspace of jobs.
type Ranges interface {
	Do(ctx context.Context, key []byte, req *locuspb.Request) (*locuspb.Response, error)
	Scan(ctx context.Context, span keys.Span) ([]placement.Record, error)
}

// Refresh brings the catalog up to date. parts must cover the keyspace of jobs, and are read at the same time. Callers
// that wait for their turn share one refresh.
//
// Rule J6: A list has every write of a job that was acknowledged before it.
// A refresh asks each leaseholder for the timestamp of its newest entry, linearizably, and applies the changes up to it.
// If the range refuses them, because they are too old or its node runs an earlier release, its records are read again.
// A caller relies only on a refresh that began after its call.
//
// Without it: a schedule is created through one node, and a backup through another node lacks it.
//
// Tests: TestJ6CallersShareOnlyARefreshThatBeginsAfterThem; in server, TestJ6ACatalogReadsOnlyWhatHasChanged.
func (c *Catalog) Refresh(ctx context.Context, l keys.Layout, parts []keys.Span) error {
	before := c.begun.Load()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return &api.UnavailableError{Reason: "timeout reading the records of jobs"}
	}
	if c.fresh > before {
		return nil
	}
	number := c.begun.Add(1)
	if len(c.read) == 0 || !c.read.Span().Equal(l.All()) {
		c.read = frontier.Frontier{{Span: l.All()}}
	}
	err := parallel.Each(ctx, len(parts), func(ctx context.Context, i int) (err error) {
		for rest := parts[i]; !rest.Empty() && err == nil; { // the range may have split
			rest.Start, err = c.refreshRange(ctx, l, rest)
		}
		return err
	})
	if err == nil {
		c.fresh = number
	}
	return err
}

// refreshRange refreshes the part of a span that lies in its first range, and returns where that part ends.
func (c *Catalog) refreshRange(ctx context.Context, l keys.Layout, span keys.Span) (end []byte, _ error) {
	newest, err := c.changes(ctx, &locuspb.ChangesRequest{Kind: locuspb.ChangesRequest_BEGIN, Span: api.SpanToProto(span)})
	if api.CodeOf(err) == api.CodePermission { // an earlier release has no changes for this keyspace
		return span.End, c.load(ctx, l, span, 0)
	} else if err != nil {
		return nil, err
	}
	span, to := api.SpanFromProto(newest.Span), hlc.Timestamp(newest.To)
	for {
		p, found := c.behind(span, to)
		if !found {
			return span.End, nil
		}
		if p.Done == 0 || p.Done > to { // "locus recover" can take a range back
			return span.End, c.load(ctx, l, span, to)
		}
		page, err := c.changes(ctx, &locuspb.ChangesRequest{Span: api.SpanToProto(p.Span), From: uint64(p.Done), UpTo: uint64(to)})
		if err != nil {
			return span.End, c.load(ctx, l, span, to)
		}
		if err := c.apply(l, page); err != nil {
			return nil, err
		}
	}
}

func (c *Catalog) changes(ctx context.Context, req *locuspb.ChangesRequest) (*locuspb.ChangesResponse, error) {
	resp, err := c.ranges.Do(ctx, req.Span.Start, &locuspb.Request{Op: &locuspb.Request_Changes{Changes: req}})
	return resp.GetChanges(), err
}

// behind returns the first piece of a span that is not read up to exactly a timestamp.
func (c *Catalog) behind(span keys.Span, to hlc.Timestamp) (frontier.Piece, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.read.Within(span) {
		if p.Done != to {
			return p, true
		}
	}
	return frontier.Piece{}, false
}

func (c *Catalog) apply(l keys.Layout, page *locuspb.ChangesResponse) error {
	entries, err := entriesOf(l, page.Changes)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, e := range entries {
		c.set(id, e)
	}
	c.read = c.read.Raise(api.SpanFromProto(page.Span), hlc.Timestamp(page.To))
	return nil
}

// load replaces the entries of a span. The records may be newer than at, which does no harm: the next refresh applies
// their changes again, in order.
func (c *Catalog) load(ctx context.Context, l keys.Layout, span keys.Span, at hlc.Timestamp) error {
	records, err := c.ranges.Scan(ctx, span)
	if err != nil {
		return err
	}
	puts := make([]*locuspb.Change, len(records))
	for i, r := range records {
		puts[i] = &locuspb.Change{Key: r.Key, Value: r.Value}
	}
	entries, err := entriesOf(l, puts)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, class := range []map[string]*Entry{c.unfinished, c.failed, c.finished} {
		for id, e := range class {
			if span.Contains(e.key) {
				c.set(id, nil)
			}
		}
	}
	for id, e := range entries {
		c.set(id, e)
	}
	all := l.All()
	read := c.read.Within(keys.Span{Start: all.Start, End: span.Start}).Append(frontier.Piece{Span: span, Done: at})
	c.read = append(read, c.read.Within(keys.Span{Start: span.End, End: all.End})...)
	return nil
}

// entriesOf returns the entry of each record after its last change; nil if it was deleted.
func entriesOf(l keys.Layout, changes []*locuspb.Change) (map[string]*Entry, error) {
	entries := make(map[string]*Entry)
	for _, change := range changes {
		key, err := l.Decode(change.Key)
		if err != nil {
			return nil, err
		}
		switch id, isHead := strings.CutSuffix(string(key), Head); {
		case !isHead:
		case change.Deleted:
			entries[id] = nil
		default:
			if entries[id], err = newEntry(id, l.Encode(key), change.Value); err != nil {
				return nil, fmt.Errorf("server: the record of job %q: %w", id, err)
			}
		}
	}
	return entries, nil
}
