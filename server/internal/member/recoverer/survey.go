package recoverer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/recovery"
)

// answerWait is how long a node has to answer a survey.
const answerWait = 5 * time.Second

// survey has the answers of all remaining nodes.
type survey struct {
	*recovery.Analysis
	answers  []*locuspb.SurveyStoreResponse
	members  map[uint64]*locuspb.NodeInfo // that any of them knows
	excluded []uint64                     // by any of them
	lost     []uint64                     // the named and the excluded stores, in order
}

// survey asks every node that another one knows. Each store must either answer or be lost.
func (c Coordinator) survey(ctx context.Context, lost []uint64) (_ *survey, err error) {
	if len(lost) == 0 {
		return nil, invalid("name the stores that are lost")
	}
	s := &survey{members: map[uint64]*locuspb.NodeInfo{c.Self.StoreId: c.Self}}
	for next := []*locuspb.NodeInfo{c.Self}; len(next) > 0; {
		answers, err := c.ask(ctx, next)
		if err != nil {
			return nil, err
		}
		next = s.add(answers)
	}
	s.lost = slices.Compact(slices.Sorted(slices.Values(slices.Concat(lost, s.excluded))))
	if s.Analysis, err = recovery.Analyze(s.answers); err != nil {
		return nil, err
	}
	return s, s.check()
}

// ask returns the answers of those nodes that give one.
func (c Coordinator) ask(ctx context.Context, nodes []*locuspb.NodeInfo) ([]*locuspb.SurveyStoreResponse, error) {
	limited, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	answers, errs := make([]*locuspb.SurveyStoreResponse, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			switch a, err := c.Survey(limited, n); {
			case err == nil && a.StoreId == n.StoreId: // another store may have taken over the address
				answers[i] = a
			case n == c.Self || api.CodeOf(err) == api.CodeInvalidArgument:
				errs[i] = err
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(answers, func(a *locuspb.SurveyStoreResponse) bool { return a == nil }), cmp.Or(append(errs, ctx.Err())...)
}

// add takes some answers, and returns the nodes that have yet to be asked.
func (s *survey) add(answers []*locuspb.SurveyStoreResponse) (next []*locuspb.NodeInfo) {
	for _, a := range answers {
		s.answers, s.excluded = append(s.answers, a), append(s.excluded, a.Excluded...)
		for _, m := range a.Members {
			if s.members[m.StoreId] == nil {
				s.members[m.StoreId], next = m, append(next, m)
			}
		}
	}
	return slices.DeleteFunc(next, func(m *locuspb.NodeInfo) bool { return slices.Contains(s.excluded, m.StoreId) })
}

func (s *survey) check() error {
	answered := make(map[uint64]bool)
	for _, a := range s.answers {
		answered[a.StoreId] = true
		switch {
		case slices.Contains(s.excluded, a.StoreId):
			return invalid("store %d is running at %s, although an earlier recovery has excluded it: stop it", a.StoreId, a.Node.Address)
		case slices.Contains(s.lost, a.StoreId):
			return invalid("store %d is not lost: it answers at %s", a.StoreId, a.Node.Address)
		case a.Busy != "":
			return &api.UnavailableError{Reason: a.Busy}
		}
	}
	known := slices.Concat(slices.Sorted(maps.Keys(s.members)), s.Stores(), s.excluded)
	for _, id := range s.lost {
		if !slices.Contains(known, id) {
			return invalid("there is no store %d: see locus node list", id)
		}
	}
	for _, id := range known {
		if !answered[id] && !slices.Contains(s.lost, id) {
			return invalid("store %d (%s) does not answer: start it, or make a plan with it in --lost if it is gone for good",
				id, cmp.Or(s.members[id].GetAddress(), "address not known"))
		}
	}
	return nil
}

// facts sums up what the nodes know. The keyspaces are those of the newest map.
func (s *survey) facts() *locuspb.ClusterFacts {
	newest := slices.MaxFunc(s.answers, func(a, b *locuspb.SurveyStoreResponse) int {
		return cmp.Or(cmp.Compare(a.MapVersion, b.MapVersion), len(a.Keyspaces)-len(b.Keyspaces))
	})
	f := &locuspb.ClusterFacts{
		Nodes: slices.Collect(maps.Values(s.members)), Keyspaces: newest.Keyspaces, MapVersion: newest.MapVersion, MaxStoreId: slices.Max(s.lost),
	}
	for _, a := range s.answers {
		f.MaxStoreId, f.ClusterVersion = max(f.MaxStoreId, a.StoreId), max(f.ClusterVersion, a.ClusterVersion)
		for id := range a.Tombstones {
			f.MaxRangeId = max(f.MaxRangeId, id)
		}
		for _, r := range a.Replicas {
			id, _ := keys.KeyspaceOf(r.Descriptor_.GetSpan().GetStart())
			f.MaxRangeId, f.MaxKeyspaceId = max(f.MaxRangeId, r.RangeId), max(f.MaxKeyspaceId, uint64(id))
		}
		for _, k := range a.Keyspaces {
			f.MaxKeyspaceId = max(f.MaxKeyspaceId, uint64(k.Id))
		}
	}
	return f
}

// describe names the keys of a span as users know them.
func describe(span keys.Span, keyspaces []*locuspb.Keyspace) string {
	var parts []string
	if len(span.Start) == 0 {
		parts = append(parts, "(system)")
	}
	for _, k := range keyspaces {
		layout := message.Layout(k)
		if !span.Overlaps(layout.All()) {
			continue
		}
		text, part := k.Name, span.Intersect(layout.All())
		bound := func(word string, global []byte) {
			if key, err := layout.Decode(global); err == nil && len(key) > 0 && layout.All().Contains(global) {
				text += word + api.Quote(key)
			}
		}
		if layout.Partition != keys.PartitionHash {
			bound(" from ", part.Start)
			bound(" to ", part.End)
		} else if !part.Equal(layout.All()) {
			text += " (some hash buckets)"
		}
		parts = append(parts, text)
	}
	return cmp.Or(strings.Join(parts, ", "), "(no keyspace)")
}
