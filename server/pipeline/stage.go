package pipeline

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/gateway"
)

// stage is what the coordinator knows of a stage.
type stage struct {
	kind      locuspb.Stage
	join      uint32
	span      keys.Span          // of the records that it reads, or of all keys of rows
	selection *gateway.Selection // of the records; may be nil
	inputs    []*stage           // for a stage that joins, the sides of its joins
	// For STAGE_PROBE and STAGE_MERGE: which joins are shuffled, the side of the next such join, and the stage before a
	// merge. The latter two may be nil.
	shuffled     uint32
	next, probes *stage
	// outputs are in the order of their input spans. Invariant: these are disjoint (rule H1).
	outputs []*locuspb.Output

	warnings []string // of the map function
}

// add lists an output, unless a part of its input is done already.
//
// Rule H1: Readers use only the outputs that the coordinator lists.
// An output becomes readable only when it is complete, and records its stage and input span. Every attempt has its own
// ID. The outputs listed for a stage have disjoint input spans, even after a new coordinator has adopted the outputs on
// the nodes.
//
// Without it: a response is lost and the part is repeated elsewhere. Both outputs are read, and records are counted
// twice.
//
// Tests: TestH1AnOutputOfALostAnswerIsNotRead, TestStoresDie.
func (s *stage) add(o *locuspb.Output) {
	input := api.SpanFromProto(o.Input)
	i, _ := slices.BinarySearchFunc(s.outputs, input.Start, func(o *locuspb.Output, start []byte) int { return bytes.Compare(o.Input.GetStart(), start) })
	neighbours := s.outputs[max(0, i-1):min(i+1, len(s.outputs))]
	if !slices.ContainsFunc(neighbours, func(n *locuspb.Output) bool { return api.SpanFromProto(n.Input).Overlaps(input) }) {
		s.outputs = slices.Insert(s.outputs, i, o)
	}
}

// open returns the parts of the span that have no output.
func (s *stage) open() (spans []keys.Span) {
	rest := s.span
	for _, o := range s.outputs {
		input := api.SpanFromProto(o.Input)
		if bytes.Compare(rest.Start, input.Start) < 0 {
			spans = append(spans, keys.Span{Start: rest.Start, End: input.Start})
		}
		rest.Start = input.End
		if input.End == nil {
			return spans
		}
	}
	if rest.Empty() {
		return spans
	}
	return append(spans, rest)
}

func (s *stage) readsRecords() bool {
	switch s.kind {
	case locuspb.Stage_STAGE_JOINED, locuspb.Stage_STAGE_SCAN, locuspb.Stage_STAGE_SIDE, locuspb.Stage_STAGE_PROBE:
		return true
	}
	return false
}

// needs returns the stages that must be done before this one.
func (s *stage) needs() []*stage {
	return slices.DeleteFunc(append(slices.Clone(s.inputs), s.next, s.probes), func(s *stage) bool { return s == nil })
}

// divided returns the outputs of which each piece of the stage reads its span.
func (s *stage) divided() []*locuspb.Output {
	if s.probes != nil {
		return slices.Concat(s.inputs[0].outputs, s.probes.outputs)
	}
	return s.inputs[0].outputs
}

func (s *stage) done() bool { return len(s.open()) == 0 }

func (s *stage) bytes() uint64 {
	return lists.Sum(s.outputs, func(o *locuspb.Output) uint64 { return o.Bytes })
}

func (s *stage) summaries() (list [][]byte) {
	for _, o := range s.outputs {
		list = append(list, o.Summary)
	}
	return list
}

// listed returns outputs as their readers need them. Those without rows are left out.
func listed(outputs []*locuspb.Output) (list []*locuspb.Output) {
	for _, o := range outputs {
		if o.Rows > 0 {
			list = append(list, &locuspb.Output{
				Store: o.Store, Id: o.Id, Join: o.Join, Rows: o.Rows, Bytes: o.Bytes, Largest: o.Largest, First: o.First, Last: o.Last, KeySum: o.KeySum,
			})
		}
	}
	return list
}
