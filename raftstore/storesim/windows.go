package storesim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore"
)

// The result of a window lists the names of its puts. The time of a put is up to 16 s before its commit, so some puts correct a
// result, and some are too late (rules V1 to V4).
const (
	windowSize     = 10 * time.Second
	windowLateness = 10 * time.Second
)

// windowOf returns the end of the window of a put with a timestamp, and whether the put counts there.
func windowOf(ts hlc.Timestamp) (end hlc.Timestamp, counts bool) {
	at := ts.Time().Add(-time.Duration(max(0, ts.Millis()%4-1)) * 8 * time.Second)
	end = hlc.FromTime(at.Truncate(windowSize).Add(windowSize))
	return end, ts < end.Add(windowLateness)
}

// resultKey returns the key of a window's result. Those of successive windows are in different groups.
func (s *standing) resultKey(end hlc.Timestamp) []byte {
	n := end.Millis() / windowSize.Milliseconds()
	return layout.Encode(fmt.Appendf(nil, "key-%02d-window-%d", n%int64(len(s.sources)), n))
}

// partsOf folds puts into one part for each window.
func (s *standing) partsOf(puts []*locuspb.Change) (parts []raftstore.Part) {
	for _, c := range puts {
		end, counts := windowOf(hlc.Timestamp(c.Timestamp))
		if !counts {
			continue
		}
		i := slices.IndexFunc(parts, func(p raftstore.Part) bool { return p.EndMs == end.Millis() })
		if i < 0 {
			i, parts = len(parts), append(parts, raftstore.Part{From: c.Key, To: s.resultKey(end), WindowPart: &locuspb.WindowPart{
				Job: s.window.name, EndMs: end.Millis(), FinalMs: end.Add(windowLateness).Millis(),
			}})
		}
		parts[i].Accumulator = append(parts[i].Accumulator, changeName(s.sourceOf(c.Key), hlc.Timestamp(c.Timestamp))+" "...)
	}
	return parts
}

// windows implements raftstore.Windows.
type windows struct{ c *Cluster }

func (windows) Merge(state, part *locuspb.WindowPart) {
	state.Accumulator = slices.Concat(state.Accumulator, part.Accumulator)
}

func (windows) Result(state *locuspb.WindowPart) []byte { return state.Accumulator }

func (w windows) Watermark(_ []byte, wanted hlc.Timestamp, done func(hlc.Timestamp, bool)) {
	s := w.c.standing
	s.window.wanted = max(s.window.wanted, wanted)
	done(s.window.watermark, s.stopped && wanted > s.window.watermark)
}

// carried notes the parts that the answer to a request says have arrived.
func (s *standing) carried(req *locuspb.Request, resp *locuspb.Response) {
	for i, left := range resp.GetDeliver().GetPartsLeft() {
		parts := req.GetDeliver().Messages[i].Parts
		for _, part := range parts[:len(parts)-int(left)] {
			for _, name := range strings.Fields(string(part.Accumulator)) {
				s.delivered[name] = true
			}
		}
	}
}

// windowPut is a put that counts in a window.
type windowPut struct {
	name     string
	ts, end  hlc.Timestamp
	optional bool
}

func (s *standing) windowPuts() (puts []windowPut) {
	for i, source := range s.sources {
		for _, v := range s.r.c.versions[string(source)] {
			if end, counts := windowOf(v.ts); counts && !v.deleted {
				puts = append(puts, windowPut{changeName(i, v.ts), v.ts, end, s.optional(s.window, i, v.ts)})
			}
		}
	}
	return puts
}

// checkWatermark checks that all puts up to the watermark have reached their windows.
func (s *standing) checkWatermark() {
	for _, p := range s.windowPuts() {
		if p.ts <= s.window.watermark && !p.optional && !s.delivered[p.name] {
			s.r.c.violate(fmt.Errorf("V2: the watermark is %s, and the put at %s has not reached its window", s.window.watermark, p.ts))
		}
	}
}

// checkWindows checks every result that a window has had. Each lists a put once if it was committed before the window's end, and
// the last one lists all.
func (s *standing) checkWindows() error {
	byEnd := make(map[hlc.Timestamp][]windowPut)
	for _, p := range s.windowPuts() {
		byEnd[p.end] = append(byEnd[p.end], p)
	}
	for _, end := range slices.Sorted(maps.Keys(byEnd)) {
		results := s.r.c.versions[string(s.resultKey(end))]
		s.r.c.Stats.WindowResults += uint64(len(results))
		if len(results) == 0 {
			results = []version{{}}
		}
		s.r.c.Stats.WindowCorrections += uint64(len(results) - 1)
		for i, result := range results {
			var due []string
			got := slices.Sorted(strings.FieldsSeq(result.value))
			for _, p := range byEnd[end] {
				if !p.optional && (p.ts < end || i == len(results)-1) || slices.Contains(got, p.name) {
					due = append(due, p.name)
				}
			}
			slices.Sort(due)
			if !slices.Equal(got, due) {
				return fmt.Errorf("V4: result %d of %d of the window that ends at %s has the puts %v, not %v", i+1, len(results), end, got, due)
			}
		}
	}
	return nil
}
