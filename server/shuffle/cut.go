package shuffle

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// Cut divides a span into pieces in which the outputs have about size bytes of rows, by their samples. Rows with equal keys are
// in one piece.
func Cut(outputs []*locuspb.Output, span keys.Span, size uint64) (pieces []keys.Span) {
	type sample struct {
		key   []byte
		bytes uint64 // from it to the next sample of its output
	}
	var all []sample
	for _, o := range outputs {
		for _, key := range o.Samples {
			if span.Contains(key) {
				all = append(all, sample{key, o.Bytes / uint64(len(o.Samples))})
			}
		}
	}
	slices.SortFunc(all, func(a, b sample) int { return bytes.Compare(a.key, b.key) })
	sum := uint64(0)
	for _, s := range all {
		if sum >= size && bytes.Compare(s.key, span.Start) > 0 {
			pieces = append(pieces, keys.Span{Start: span.Start, End: s.key})
			span.Start, sum = s.key, 0
		}
		sum += s.bytes
	}
	return append(pieces, span)
}
