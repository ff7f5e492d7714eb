package split

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/ranges/load"
)

// measurePause is how long a range is left alone after it could not be measured.
const measurePause = 10 * time.Second

// Splitter finds out which of the ranges that this store leads are too large or too busy (see load.Tracker), and where
// they should be split. The reporter passes its proposals to the placement driver, which turns them into operators. The
// store's count of a range's size drifts upwards with overwrites. So a range is measured before a split is proposed,
// one range at a time, and again only after the count has grown by a tenth.
//
// A range is split at a group's boundary near its middle. One that holds a single group stays as it is.
type Splitter struct {
	store Store
	// layout returns the layout of a keyspace; false if it does not exist.
	layout func(ids.KeyspaceID) (keys.Layout, bool)
	limit  Limit
	loads  *load.Tracker
	// onProposal is called when there is a new proposal.
	onProposal func()
	log        *slog.Logger

	mu struct {
		sync.Mutex
		ranges    map[ids.RangeID]*oversizedRange // those above the limit that are led here
		measuring *oversizedRange                 // nil: none
		measures  uint64
	}
}

// Store is the part of the store that the splitter needs.
type Store interface {
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
	Do(req *locuspb.Request, done func(*locuspb.Response))
	MeasureRange(id ids.RangeID, boundsEpoch uint64, done func(raftstore.Measure, error))
}

// oversizedRange is a range whose counted size is above the limit.
type oversizedRange struct {
	bounds   uint64             // the bounds epoch that the fields below belong to
	limit    uint64             // the limit that they belong to
	next     uint64             // the counted size at which it is measured again
	after    time.Time          // not measured before this time
	proposal *locuspb.SplitWish // nil: none
	// indivisible says that the range is too large and holds a single group. middle is a key of that group; nil: unknown.
	indivisible bool
	middle      []byte
	sample      [][]byte // raftstore.Measure.Sample of an indivisible range
}

func New(s Store, layout func(ids.KeyspaceID) (keys.Layout, bool), limit Limit, l *load.Tracker, onProposal func(), log *slog.Logger) *Splitter {
	out := &Splitter{store: s, layout: layout, limit: limit, loads: l, onProposal: onProposal, log: log}
	out.mu.ranges = make(map[ids.RangeID]*oversizedRange)
	return out
}

// Oversized returns the ranges that are above the limit.
func (s *Splitter) Oversized() []ids.RangeID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.mu.ranges))
}

// MeasureNextOf starts to measure a range if one is due: one of those given, or one that was too large before.
func (s *Splitter) MeasureNextOf(ranges []raftstore.RangeInfo) {
	ranges = slices.Clip(ranges)
	for _, id := range s.Oversized() {
		info, _ := s.store.Range(id)
		ranges = append(ranges, info)
	}
	if i, w := s.due(ranges); w != nil {
		s.store.MeasureRange(i.Descriptor.ID, i.Descriptor.Epoch.Bounds, func(m raftstore.Measure, err error) {
			s.measured(i, w.limit, m, err)
		})
	}
}

// due drops the ranges that are no longer too large or no longer led here, and picks one to measure.
func (s *Splitter) due(ranges []raftstore.RangeInfo) (pick raftstore.RangeInfo, found *oversizedRange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := make(map[ids.RangeID]*oversizedRange)
	limits := make(map[ids.KeyspaceID]uint64)
	for _, i := range ranges {
		if !i.Leaseholder || i.Bytes <= min(s.limit.Least, s.limit.Group/2) || kept[i.Descriptor.ID] != nil {
			continue
		}
		l, ok := s.divisible(i)
		if ok && limits[l.ID] == 0 {
			limits[l.ID] = s.limit.Of(l.ID)
		}
		limit := limits[l.ID]
		if hasReserved(l, i.Descriptor.Span) {
			limit = min(limit, s.limit.Group/2)
		}
		if !ok || i.Bytes <= limit {
			continue
		}
		w := s.mu.ranges[i.Descriptor.ID]
		if w == nil || w.bounds != i.Descriptor.Epoch.Bounds || w.limit != limit {
			w = &oversizedRange{bounds: i.Descriptor.Epoch.Bounds, limit: limit}
		}
		kept[i.Descriptor.ID] = w
		if found == nil && s.mu.measuring == nil && w.proposal == nil && i.Bytes >= w.next && !time.Now().Before(w.after) {
			pick, found = i, w
		}
	}
	s.mu.ranges = kept
	if found != nil {
		s.mu.measuring = found
		s.mu.measures++
	}
	return pick, found
}

// divisible reports whether a range may be split at all, and returns its layout. The system range is never split, and
// others only if they lie in one keyspace.
func (s *Splitter) divisible(i raftstore.RangeInfo) (keys.Layout, bool) {
	id, ok := keys.KeyspaceOf(i.Descriptor.Span.Start)
	if !ok || i.Descriptor.ID == ids.SystemRange || !keys.KeyspaceBounds(id).ContainsSpan(i.Descriptor.Span) {
		return keys.Layout{}, false
	}
	return s.layout(id)
}

// measured handles a measurement, and looks for a group boundary if the range really is too large.
func (s *Splitter) measured(i raftstore.RangeInfo, limit uint64, m raftstore.Measure, err error) {
	l, ok := s.divisible(i)
	switch {
	case err == nil && !ok:
		s.finishMeasure(i, m, nil, errNotDivisible)
	case err != nil || m.Bytes <= limit || m.Middle == nil:
		s.finishMeasure(i, m, nil, err)
	default:
		// The range is split before or after the group in the middle. One of these sides may be empty.
		group := l.GroupSpanOf(m.Middle)
		s.boundary(i, l, m, [][]byte{group.Start, group.End})
	}
}

// errNotDivisible says that the keyspace was dropped during the measurement.
var errNotDivisible = &api.InvalidArgumentError{Reason: "the range no longer belongs to a keyspace"}

// boundary finds the first candidate with records on both sides, and chooses the shortest key between the nearest two.
func (s *Splitter) boundary(i raftstore.RangeInfo, l keys.Layout, m raftstore.Measure, candidates [][]byte) {
	span := i.Descriptor.Span
	if len(candidates) == 0 {
		s.finishMeasure(i, m, nil, nil)
		return
	}

	// nearest passes on the first key of a scan. If there is none, it tries the next candidate.
	nearest := func(side keys.Span, reverse bool, then func(key []byte)) {
		if candidates[0] == nil || side.Empty() || !span.ContainsSpan(side) {
			s.boundary(i, l, m, candidates[1:])
			return
		}
		scan := &locuspb.ScanRequest{Span: api.SpanToProto(side), Reverse: reverse, Limit: 1, KeysOnly: true}
		req := &locuspb.Request{
			RangeId: uint64(i.Descriptor.ID), BoundsEpoch: i.Descriptor.Epoch.Bounds, Op: &locuspb.Request_Scan{Scan: scan},
		}
		s.store.Do(req, func(resp *locuspb.Response) {
			switch records := packed.NewReader(slices.Concat(resp.GetScan().GetBatches()...)); {
			case resp.Error != nil:
				s.finishMeasure(i, m, nil, api.FromProto(resp.Error))
			case records.Next():
				then(records.Key())
			default:
				s.boundary(i, l, m, candidates[1:])
			}
		})
	}
	nearest(keys.Span{Start: span.Start, End: candidates[0]}, true, func(below []byte) {
		nearest(keys.Span{Start: candidates[0], End: span.End}, false, func(above []byte) {
			s.finishMeasure(i, m, l.Separator(below, above), nil)
		})
	})
}

// finishMeasure ends a measurement: with a key to split at, without one, or with an error. Then it starts the next
// one.
func (s *Splitter) finishMeasure(i raftstore.RangeInfo, m raftstore.Measure, key []byte, err error) {
	defer s.MeasureNextOf(nil)
	id := i.Descriptor.ID
	s.mu.Lock()
	w := s.mu.measuring
	s.mu.measuring = nil
	if w != s.mu.ranges[id] {
		s.mu.Unlock()
		return
	}
	news, limit := false, w.limit
	switch {
	case err != nil:
		w.after = time.Now().Add(measurePause)
	case key != nil:
		w.proposal = &locuspb.SplitWish{Key: key, Reason: "larger than " + strconv.FormatUint(limit, 10) + " bytes"}
	default:
		w.next = m.Bytes + m.Bytes/10
		one := m.Bytes > limit
		news = one && !w.indivisible
		w.indivisible = one
		w.middle = m.Middle
		w.sample = m.Sample
	}
	s.mu.Unlock()
	switch {
	case err != nil:
		s.log.Debug("range could not be measured", "range", id, "error", err)
	case key != nil:
		s.log.Debug("range is too large", "range", id, "bytes", m.Bytes, "limit", limit)
		s.onProposal()
	case news:
		s.log.Warn("range is too large and holds a single group, which is never split", "range", id, "bytes", m.Bytes, "limit", limit)
	}
}

// Proposal returns where a range that is led here should be split; nil if it should not.
func (s *Splitter) Proposal(i raftstore.RangeInfo) *locuspb.SplitWish {
	l, ok := s.divisible(i)
	if !ok {
		return nil
	}
	if size := s.tooLarge(i); size != nil {
		return size
	}
	return s.loads.Proposal(i, l)
}

// tooLarge returns the split that is proposed because of a range's size.
func (s *Splitter) tooLarge(i raftstore.RangeInfo) *locuspb.SplitWish {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.mu.ranges[i.Descriptor.ID]; w != nil && w.bounds == i.Descriptor.Epoch.Bounds {
		return w.proposal
	}
	return nil
}

// Usage returns the sizes of the groups that are too large to share a range. named is clustermap.Map.Named. All users see
// the result, so it names no group.
func (s *Splitter) Usage(named func(ids.KeyspaceID) (string, keys.Layout, bool)) (out []share.Usage) {
	groups := make(map[ids.RangeID]oversizedRange)
	s.mu.Lock()
	for id, w := range s.mu.ranges {
		if w.indivisible && w.middle != nil {
			groups[id] = *w
		}
	}
	s.mu.Unlock()
	for id, w := range groups {
		keyspace, _ := keys.KeyspaceOf(w.middle)
		name, l, known := named(keyspace)
		info, _ := s.store.Range(id)
		if !known || !info.Leaseholder {
			continue
		}
		group := l.Group.Of(w.middle[l.HeaderLen():])
		if l.Group.Elements == 1 && string(group) == appfmt.Reserved {
			object := fmt.Sprintf("%s, where the largest part is %.100s", name, api.Text(largestMember(l, w.sample)))
			out = append(out, share.Usage{Name: share.ReservedBytes, Object: object, Used: int64(info.Bytes), Max: int64(s.limit.Group)})
			continue
		}
		out = append(out, share.Usage{
			Name: "bytes of a group", Object: fmt.Sprintf("range %d of %s", uint64(id), name), Used: int64(info.Bytes), Max: int64(s.limit.Group),
		})
	}
	return out
}

// Stats are for the metrics.
type Stats struct {
	Measures    uint64
	Indivisible int // ranges led here that are too large and hold a single group
}

func (s *Splitter) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := Stats{Measures: s.mu.measures}
	for _, w := range s.mu.ranges {
		if w.indivisible {
			out.Indivisible++
		}
	}
	return out
}
