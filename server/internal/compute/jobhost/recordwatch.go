package jobhost

import (
	"context"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/raftstore"
)

// pagesPerLook bounds the pages of changes that one look reads in a range.
const pagesPerLook = 8

// recordRange follows the records of jobs in one range that this node leads. It reads them all once, and then only their
// changes, so a write costs the same whatever else the range has. It reads nothing while the range applies nothing.
type recordRange struct {
	rangeReader
	term    ids.Term
	applied ids.Index         // all changes up to this entry are read
	done    frontier.Frontier // nil: reading has not begun
	known   map[string]bool   // the IDs of the range's jobs
}

// look passes the changes of the records that lie on this node to their coordinators.
func (h *Host) look(ctx context.Context, l keys.Layout) {
	led := make(map[ids.RangeID]raftstore.RangeInfo)
	for _, i := range h.worker.led(l.All()) {
		led[i.Descriptor.ID] = i
	}
	for id, r := range h.read {
		if i, ok := led[id]; !ok || i.Term != r.term || i.Descriptor.Epoch.Bounds != r.desc.Epoch.Bounds {
			h.abandon(ctx, r)
		}
	}
	for id, i := range led {
		r := h.read[id]
		if r == nil {
			if h.reads(i.Descriptor.Span) {
				continue // it has just split off, and abandoning its parent would end its coordinators
			}
			r = &recordRange{rangeReader: rangeReader{w: h.worker, desc: i.Descriptor, layout: l}, term: i.Term, known: make(map[string]bool)}
			h.read[id] = r
		}
		if err := h.readChanges(ctx, r, i.Applied); api.CodeOf(err) == api.CodeTimestampUnavailable {
			h.abandon(ctx, r) // the next look reads all records
		} else if err != nil {
			h.Log.Debug("reading the records of jobs failed", "range", id, "error", err)
		}
	}
	counts := h.coordinators.Counts()
	h.unfinished.Store(counts.Unfinished)
	h.stuck.Store(counts.Stuck)
	h.notReading.Store(counts.NotReading)
}

// reads reports whether the host follows a range that overlaps a span.
func (h *Host) reads(span keys.Span) bool {
	for _, r := range h.read {
		if r.desc.Span.Overlaps(span) {
			return true
		}
	}
	return false
}

// abandon ends the coordinators of a range's jobs.
func (h *Host) abandon(ctx context.Context, r *recordRange) {
	for id := range r.known {
		h.setRecord(ctx, r, id, nil)
	}
	delete(h.read, r.desc.ID)
}

// readChanges reads the next changes of a range that has applied an entry. The coordinators that it starts end with life.
func (h *Host) readChanges(life context.Context, r *recordRange, applied ids.Index) error {
	if r.applied == applied {
		return nil
	}
	ctx, cancel := context.WithTimeout(life, quickOrder)
	defer cancel()
	if r.done == nil {
		span := r.desc.Span.Intersect(r.layout.All())
		page, err := r.Changes(ctx, &locuspb.ChangesRequest{Kind: locuspb.ChangesRequest_BEGIN, Span: api.SpanToProto(span)})
		if err != nil {
			return err
		}
		r.done = frontier.Frontier{{Span: span, Done: hlc.Timestamp(page.To), Existing: true}}
	}
	for range pagesPerLook {
		req := r.done.Request()
		page, err := r.Changes(ctx, req)
		if err != nil {
			return err
		}
		for _, c := range page.Changes {
			key := string(c.Key[r.layout.HeaderLen():])
			if id, ok := strings.CutSuffix(key, jobHead); ok {
				h.setRecord(life, r, id, c.Value)
			} else if id, ok := strings.CutSuffix(key, jobState); ok && !c.Deleted {
				h.survey.setState(id, c.Value)
			}
		}
		r.done = r.done.After(page, len(page.Changes))
		if len(page.Changes) == 0 && !page.Existing && req.UpTo == 0 && len(r.done) == 1 {
			r.applied = applied
			break
		}
	}
	return nil
}

// setRecord takes over the value of a job's record; nil if it is gone.
func (h *Host) setRecord(life context.Context, r *recordRange, id string, raw []byte) {
	j := h.coordinators.Set(life, id, raw)
	h.survey.setJob(id, j)
	r.known[id] = true
	if j == nil {
		delete(r.known, id)
	}
}
