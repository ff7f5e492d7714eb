package jobs

import (
	"bytes"
	"slices"
	"sort"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// Spans is a set of keys, as spans in order that neither overlap nor touch. The zero value is empty.
type Spans []keys.Span

// Add adds the keys of a span.
func (s *Spans) Add(span keys.Span) {
	if span.Empty() {
		return
	}
	first := s.reaching(span.Start)
	end := first
	for ; end < len(*s) && (span.End == nil || bytes.Compare((*s)[end].Start, span.End) <= 0); end++ {
		o := (*s)[end]
		if bytes.Compare(o.Start, span.Start) < 0 {
			span.Start = o.Start
		}
		if span.End != nil && (o.End == nil || bytes.Compare(o.End, span.End) > 0) {
			span.End = o.End
		}
	}
	*s = slices.Replace(*s, first, end, span)
}

// Cover reports whether all keys of a span are in the set.
func (s Spans) Cover(span keys.Span) bool {
	i := s.reaching(span.Start)
	return span.Empty() || i < len(s) && s[i].ContainsSpan(span)
}

// reaching returns the index of the first span that does not end before a key.
func (s Spans) reaching(key []byte) int {
	return sort.Search(len(s), func(i int) bool { return s[i].End == nil || bytes.Compare(s[i].End, key) >= 0 })
}

// Total is the sum of parts that lie one behind the other.
type Total struct {
	Visited, Changed, Skipped, Late uint64
	// Frontier and Unread are the lowest of the parts, and Begun says that all have begun (locuspb.JobPart).
	Frontier, Unread hlc.Timestamp
	Begun            bool
	SkippedKeys      []*locuspb.SkippedKey // the first api.MaxSkippedKeys
	Keys             uint64                // in the parts; approximate
	Rest             keys.Span             // behind the parts
}

// Sum adds up the parts that follow each other from the beginning of a span. Nodes answer at different moments, so that
// parts may overlap after a split, merge or move. Each key counts once, because all parts were read at one timestamp.
//
// Rule V3: A job's watermark requires reports for its whole span.
// The job's watermark is the minimum of range watermarks that were read at one timestamp and cover the span without
// gaps. It stays valid forever and can be recomputed, so it is not stored. A node polls the ranges when one of its
// windows is due, unless the job is paused (server/internal/compute/jobhost/continuous_service.go: SurveyWindows).
//
// Without it: half of a newly split range has not reported yet, and is treated as finished.
//
// Tests: TestV3AWatermarkNeedsTheWholeSpan, TestV3TheWatermarkNeverFalls, TestV3Surveys.
func Sum(parts []*locuspb.JobPart, span keys.Span) Total {
	t := Total{Rest: span, Frontier: hlc.Max, Begun: true}
	starting := make(map[string][]*locuspb.JobPart, len(parts))
	for _, p := range parts {
		starting[string(p.Span.GetStart())] = append(starting[string(p.Span.GetStart())], p)
	}
	for !t.Rest.Empty() {
		parts := starting[string(t.Rest.Start)]
		i := nextPart(parts, t.Rest)
		if i < 0 {
			t.Frontier, t.Begun = 0, false // the part that is missing may be behind (rule V3)
			return t
		}
		t.addChanges(parts[i])
		t.Visited = t.Visited + parts[i].Visited
		t.Changed = t.Changed + parts[i].Changed
		t.Keys = t.Keys + parts[i].Total
		t.Skipped, t.SkippedKeys = t.Skipped+parts[i].Skipped, append(t.SkippedKeys, parts[i].SkippedKeys...)
		t.SkippedKeys = t.SkippedKeys[:min(len(t.SkippedKeys), api.MaxSkippedKeys)]
		if t.Rest.Start = parts[i].Span.End; len(t.Rest.Start) == 0 {
			t.Rest = keys.Span{Start: []byte{0}, End: []byte{0}} // the part reaches to the end of all keys
		}
	}
	return t
}

// nextPart returns the index of the longest part at the beginning of rest, or -1. A shorter one may end at a boundary
// that a merge has removed, from which no part will ever continue.
func nextPart(parts []*locuspb.JobPart, rest keys.Span) int {
	best, longest := -1, keys.Span{}
	for i, p := range parts {
		s := api.SpanFromProto(p.Span)
		if bytes.Equal(s.Start, rest.Start) && !s.Empty() && rest.ContainsSpan(s) && (best < 0 || !longest.ContainsSpan(s)) {
			best, longest = i, s
		}
	}
	return best
}

func (t *Total) addChanges(p *locuspb.JobPart) {
	t.Late = t.Late + p.Late
	t.Frontier = min(t.Frontier, hlc.Timestamp(p.Frontier))
	t.Begun = t.Begun && p.Begun
	if unread := hlc.Timestamp(p.Unread); unread != 0 && (t.Unread == 0 || unread < t.Unread) {
		t.Unread = unread
	}
}

// SetCounts writes the counts into a job's record.
func (t Total) SetCounts(j *locuspb.Job) {
	j.Visited = t.Visited
	j.Changed = t.Changed
	j.Skipped = t.Skipped
	j.Late = t.Late
	j.SkippedKeys = t.SkippedKeys
}

// KeepFirstSkipped sorts the disjoint parts of one report, and leaves them only the skipped keys that Sum can need.
func KeepFirstSkipped(parts []*locuspb.JobPart) {
	slices.SortFunc(parts, func(a, b *locuspb.JobPart) int { return bytes.Compare(a.Span.Start, b.Span.Start) })
	room := api.MaxSkippedKeys
	for _, p := range parts {
		p.SkippedKeys = p.SkippedKeys[:min(len(p.SkippedKeys), room)]
		room -= len(p.SkippedKeys)
	}
}

// Covered reports whether some parts cover a span together.
func Covered(parts []*locuspb.JobPart, span keys.Span) bool {
	var s Spans
	for _, p := range parts {
		s.Add(api.SpanFromProto(p.Span))
	}
	return s.Cover(span)
}
