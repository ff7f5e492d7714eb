package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/topology"
)

// A status has a few steps that are under way, and as many for each of a few reasons to wait.
const stepsPerReason, maxReasons = 3, 4

// describeMovement sums up the explanations of the ranges in the next plan, whose number is bounded (rule L36).
func (d *core) describeMovement(s *locuspb.StatusResponse) {
	v := d.view(d.o.Now())
	m := &locuspb.Movement{Sampled: len(v.Ranges) < len(d.cl.ranges)}
	for _, e := range Explain(v, d.o.Limits, func(*RangeView) bool { return true }) {
		r := d.cl.ranges[e.Range]
		learner := slices.ContainsFunc(r.desc.Replicas, func(rep topology.Replica) bool { return rep.Role == topology.Learner })
		optional := strings.HasPrefix(e.Next, "split") || strings.HasPrefix(e.Next, "merge")
		fewNodes := s.Underreplicated == 0 && len(r.desc.Replicas) < d.wanted(r) // every node has a replica
		switch {
		case e.Next == "", e.Waits != "" && !e.Queued && (optional || fewNodes):
			continue
		case learner && e.Queued: // it waits for its own copy
			e = Explanation{Next: e.Waits}
			m.MovingBytes += r.bytes
		case e.Waits != "":
			m.Waiting++
		}
		m.Steps = append(m.Steps, &locuspb.RangeStep{
			RangeId: uint64(r.id), Keyspace: d.keyspaceName(r), Step: e.Next, Waits: e.Waits, Queued: e.Queued,
		})
	}
	if len(m.Steps) > 0 {
		m.Moving = uint64(len(m.Steps)) - m.Waiting
		m.Steps, s.Movement = exampleSteps(m.Steps), m
	}
}

// exampleSteps returns a few steps, grouped by their reasons to wait. Those under way come first, and queued ones last.
func exampleSteps(steps []*locuspb.RangeStep) (out []*locuspb.RangeStep) {
	slices.SortStableFunc(steps, func(a, b *locuspb.RangeStep) int {
		return cmp.Or(first(!a.Queued, !b.Queued), cmp.Compare(a.Waits, b.Waits))
	})
	seen := map[string]int{}
	for _, step := range steps {
		seen[step.Waits]++
		if seen[step.Waits] <= stepsPerReason && len(seen) <= maxReasons {
			out = append(out, step)
		}
	}
	return out
}
