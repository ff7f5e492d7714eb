package placement

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/protocol/version"
)

// The next step of the left and the right range of a pair. "locus range check" recognizes them by their first word.
const (
	mergeWithStep = "merge it with range %d"
	mergeIntoStep = "merge it into range %d"
)

// note tells both ranges why their merge waits, unless they are taking another step. how is waits or queues.
func (c mergePair) note(how func(r *plannedRange, step, format string, args ...any), format string, args ...any) {
	if c.left.explanation != nil && c.left.free {
		how(c.left, fmt.Sprintf(mergeWithStep, c.right.Desc.ID), format, args...)
	}
	if c.right.explanation != nil && c.right.free {
		how(c.right, fmt.Sprintf(mergeIntoStep, c.left.Desc.ID), format, args...)
	}
}

// explainDeferred notes for the ranges that were left without a partner which pair they wait for.
func (p *planner) explainDeferred() {
	asked := func(r *plannedRange) bool { return r.explanation != nil && !r.paired }
	for _, c := range p.deferred {
		if !asked(c.left) && !asked(c.right) {
			continue
		}
		i := slices.IndexFunc(p.pairs, func(o mergePair) bool { return o.left == c.right || o.right == c.left })
		if i < 0 {
			continue
		}
		other, why := p.pairs[i], ""
		if obstacle := other.obstacle(); obstacle != "" && other.left.free {
			why = ", and " + obstacle
		}
		c.note((*plannedRange).queues, "ranges %d and %d merge first%s", other.left.Desc.ID, other.right.Desc.ID, why)
	}
}

// explainUnpaired explains a range that the planner does not consider for a merge, although its size and policy allow
// one. For any other range the results are empty.
func (d *core) explainUnpaired(r *rangeState) (step, why string) {
	if d.cat.version.at < version.Merges {
		return "", ""
	}
	if right := d.cl.rightOf(r); right != nil && r.source == reported {
		if why := d.whyUnpaired(r, right); why != "" {
			return fmt.Sprintf(mergeWithStep, right.id), why
		}
	}
	if left := d.cl.leftOf(r); left != nil && r.source == reported {
		if why := d.whyUnpaired(left, r); why != "" {
			return fmt.Sprintf(mergeIntoStep, left.id), why
		}
	}
	return "", ""
}

func (d *core) whyUnpaired(left, right *rangeState) string {
	policy, forbidden := d.mergePolicy(left, right)
	if forbidden != "" || !removesBoundary(policy, right) || left.bytes+right.bytes >= d.mergeBelow(left) {
		return ""
	}
	for _, r := range []*rangeState{left, right} {
		switch {
		case d.cl.leaseholder(r) == 0:
			return fmt.Sprintf("range %d has no leaseholder", r.id)
		case !r.cold:
			return fmt.Sprintf("range %d was written within --merge-after or the retention window", r.id)
		case weightOf(r.work) > 1 || r.split != nil:
			return fmt.Sprintf("range %d is busy", r.id)
		}
	}
	return fmt.Sprintf("the stores of range %d can't take the replicas of range %d at present", left.id, right.id)
}
