package kill

import (
	"testing"

	"github.com/locuskv/locus/bench/cluster/clustertest"
)

// functionMutations are the bugs that TestFunctionMutants puts into a binary.
var functionMutations = map[string]struct {
	file  string
	wrong clustertest.Break
}{
	"a leaseholder says to go on some keys later": {"server/internal/compute/rangerun/runner.go", clustertest.Break{
		Right: "at := append(w.layout.Encode(lastKey(batch)), 0); ", Wrong: "at := keys.PrefixEnd(w.layout.Encode(lastKey(batch)[:7])); ",
	}},
	"what a continuation says is done is done again": {"server/gateway/run.go", clustertest.Break{
		Right: "		left.Start = s.span.End\n", Wrong: "",
	}},
	"the result does not care": {"server/gateway/run.go", clustertest.Break{
		Right: "if err := r.complete(); err != nil {\n		return err\n	}", Wrong: "r.segments = append(r.segments, r.segments[0])",
	}},
	"accumulators are merged as they come": {"server/gateway/segment.go", clustertest.Break{
		Right: "accs = append(accs, p.acc)", Wrong: "accs = append([][]byte{p.acc}, accs...)",
	}},
	"a continuation says that what is under way is done": {"server/gateway/checkpoint.go", clustertest.Break{
		Right: "if s.status != done {", Wrong: "if s.status != done && !s.running {",
	}},
	"a continuation has no accumulators": {"server/gateway/checkpoint.go", clustertest.Break{
		Right: "Accumulator: s.acc, ", Wrong: "",
	}},
}

// TestFunctionMutantsMatch checks that the source still has the lines that TestFunctionMutants, which takes minutes, breaks.
func TestFunctionMutantsMatch(t *testing.T) {
	withoutSync(t)
	for _, m := range functionMutations {
		clustertest.Overlay(t, m.file, "", m.wrong)
	}
}

// withoutSync returns an overlay for "go build" with which a store acknowledges writes that are not in a durable log.
func withoutSync(t *testing.T) string {
	const right = "if err := w.s.log.Sync(); err != nil {"
	return clustertest.Overlay(t, "raftstore/raft_logwriter.go", "var syncs int",
		clustertest.Break{Right: right, Wrong: "if syncs++; syncs%20 != 0 {\n\t\t} else " + right})
}
