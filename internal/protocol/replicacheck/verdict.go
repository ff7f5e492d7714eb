package replicacheck

import (
	"fmt"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/topology"
)

// verdict is what the digests of one timestamp say.
type verdict struct {
	result locuspb.CheckResult
	reason string // of UNCHECKED
	// differ are the damaged replicas, of DAMAGED. marked: all of them have their marks from an earlier check.
	differ []topology.Replica
	marked bool
}

// judge compares the answers of all voters of a range.
//
// Rule O10: An incomplete check never passes.
// A range is reported as equal only if every voter returns the same digest. An inconclusive check is repeated, and does
// not reset the age of the last result. A replica is marked as damaged only if it differs from a majority at two
// timestamps. A marked replica does not count towards that majority.
//
// Without it: a replica that always times out is corrupt for months while the dashboard shows no problem.
//
// Tests: TestO10UncheckedIsNeverAPass, TestVerdicts, TestADifferenceNeedsTwoTimestamps; in server, TestO10ANodeIsDown.
func judge(answers []answer) verdict {
	votes := make(map[uint64]int)
	var format uint32
	var failures []string
	var leading uint64 // a sum with the most votes
	for _, a := range answers {
		switch {
		case a.err != nil:
			failures = append(failures, fmt.Sprintf("%s: %v", a.Store, a.err))
			continue
		case format != 0 && a.resp.Format != format:
			return verdict{reason: "the releases of the nodes compute digests in different ways"}
		}
		format = a.resp.Format
		if a.resp.Damaged {
			continue // together with a copy of itself it would outvote the last good replica
		}
		votes[a.resp.Sum]++
		if votes[a.resp.Sum] > votes[leading] {
			leading = a.resp.Sum
		}
	}
	majority := votes[leading] > len(answers)/2
	if len(votes) > 1 && !majority {
		return verdict{result: locuspb.CheckResult_CHECK_RESULT_UNCLEAR}
	}
	v := verdict{result: locuspb.CheckResult_CHECK_RESULT_DAMAGED, marked: true}
	for _, a := range answers {
		// A marked replica stays damaged if writes have replaced what it had lost: its history is still wrong.
		if a.err == nil && (a.resp.Sum != leading || a.resp.Damaged) {
			v.differ, v.marked = append(v.differ, a.Replica), v.marked && a.resp.Damaged
		}
	}
	switch {
	case len(v.differ) > 0:
		return v
	case len(failures) > 0: // rule O10
		return verdict{reason: "no digest from " + strings.Join(failures, "; ")}
	}
	invariant.Check(votes[leading] == len(answers), "O10: %d of %d voters have the digest of an equal range", votes[leading], len(answers))
	return verdict{result: locuspb.CheckResult_CHECK_RESULT_EQUAL}
}

// ResultName returns "unchecked", "equal", "damaged" or "unclear".
func ResultName(r locuspb.CheckResult) string {
	return strings.ToLower(strings.TrimPrefix(r.String(), "CHECK_RESULT_"))
}
