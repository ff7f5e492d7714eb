package topology

import (
	"bytes"
	"fmt"

	"github.com/locuskv/locus/internal/keys"
)

// TilingError is the first span that descriptors do not cover, or cover twice.
type TilingError struct {
	Span    keys.Span
	Overlap bool // the span is covered twice; else it is a gap
}

func (e *TilingError) Error() string {
	if e.Overlap {
		return fmt.Sprintf("topology: the span %s is covered twice (I3)", e.Span)
	}
	return fmt.Sprintf("topology: the span %s is covered by no range (I3)", e.Span)
}

// CheckTiling checks that descriptors, in key order, cover a span without gap or overlap. It returns nil, or a
// *TilingError with the first violation. What they cover outside of the span does not count. Invariant: I3 is that the
// newest descriptors tile the span of all keys.
func CheckTiling(span keys.Span, ordered []*Descriptor) error {
	if span.Empty() {
		return nil
	}
	at, done := span.Start, false // the span is covered up to at, or, if done is set, to its end
	for _, d := range ordered {
		part := d.Span.Intersect(span)
		switch {
		case part.Empty():
			continue
		case done || bytes.Compare(part.Start, at) < 0:
			return &TilingError{Span: twice(part, at, done), Overlap: true}
		case bytes.Compare(part.Start, at) > 0:
			return &TilingError{Span: keys.Span{Start: at, End: part.Start}}
		}
		at, done = part.End, keys.Span{Start: part.End, End: span.End}.Empty() || part.End == nil
	}
	if !done {
		return &TilingError{Span: keys.Span{Start: at, End: span.End}}
	}
	return nil
}

// twice is the part of a span that is covered already.
func twice(part keys.Span, at []byte, done bool) keys.Span {
	if done {
		return part
	}
	return part.Intersect(keys.Span{End: at})
}
