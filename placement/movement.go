package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/topology"
)

// A status shows up to stepsPerReason steps for each of up to maxReasons reasons to wait. The steps that are under way
// count as one reason.
const (
	stepsPerReason = 3
	maxReasons     = 4
)

// describeMovement adds to a status which steps are under way and which wait. It covers only the ranges of the next
// plan, whose number is bounded (rule L36).
func (d *core) describeMovement(s *locuspb.StatusResponse) {
	v := d.planInput(d.o.Now())
	m := &locuspb.Movement{Sampled: len(v.Ranges) < len(d.cl.ranges)}
	for _, e := range Explain(v, d.o.Limits, func(*RangeView) bool { return true }) {
		r := d.cl.ranges[e.Range]
		hasLearner := slices.ContainsFunc(r.desc.Replicas, func(rep topology.Replica) bool {
			return rep.Role == topology.Learner
		})

		// A blocked step is not worth reporting if it is only a split or a merge, or if the range lacks a replica only
		// because every node already has one.
		blocked := e.Waits != "" && !e.Queued
		optional := strings.HasPrefix(e.Next, "split") || strings.HasPrefix(e.Next, "merge")
		fewNodes := s.Underreplicated == 0 && len(r.desc.Replicas) < d.wanted(r)
		negligible := blocked && (optional || fewNodes)
		switch {
		case e.Next == "" || negligible:
			continue
		case hasLearner && e.Queued:
			// The range waits for the copy to its own learner, so that copy is shown as the step under way.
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
		m.Steps = exampleSteps(m.Steps)
		s.Movement = m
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
