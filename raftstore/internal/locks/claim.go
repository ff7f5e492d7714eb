package locks

import (
	"bytes"
	"slices"
	"sort"

	"github.com/locuskv/locus/internal/keys"
)

// Claim is what a lock holds, or what a command needs. Two claims conflict if one writes a key that the other reads or writes.
type Claim struct {
	Writes [][]byte    // sorted, without duplicates
	Reads  []keys.Span // sorted and disjoint; each has an end
}

// NewClaim returns the claim of keys and spans in any order. It takes over the slices. A span that is one written key is left out.
func NewClaim(writes [][]byte, reads []keys.Span) Claim {
	slices.SortFunc(writes, bytes.Compare)
	slices.SortFunc(reads, func(a, b keys.Span) int { return bytes.Compare(a.Start, b.Start) })
	c := Claim{Writes: slices.CompactFunc(writes, bytes.Equal), Reads: reads[:0]}
	for _, s := range reads {
		switch n := len(c.Reads); {
		case isKey(s) && c.Writing(s.Start):
		case n == 0 || bytes.Compare(c.Reads[n-1].End, s.Start) < 0:
			c.Reads = append(c.Reads, s)
		case bytes.Compare(c.Reads[n-1].End, s.End) < 0:
			c.Reads[n-1].End = s.End
		}
	}
	return c
}

// isKey reports whether a span has exactly one key.
func isKey(s keys.Span) bool {
	return len(s.End) == len(s.Start)+1 && s.End[len(s.Start)] == 0 && bytes.HasPrefix(s.End, s.Start)
}

// With returns the claim of everything that c or o has.
func (c *Claim) With(o *Claim) Claim {
	return NewClaim(slices.Concat(c.Writes, o.Writes), slices.Concat(c.Reads, o.Reads))
}

// Empty reports whether the claim has no key.
func (c *Claim) Empty() bool { return len(c.Writes) == 0 && len(c.Reads) == 0 }

// Span returns the smallest span with all keys of the claim, which must not be empty.
func (c *Claim) Span() keys.Span {
	var s keys.Span
	if n := len(c.Writes); n > 0 {
		s = keys.Span{Start: c.Writes[0], End: keys.Next(c.Writes[n-1])}
	}
	if n := len(c.Reads); n > 0 {
		if s.End == nil || bytes.Compare(c.Reads[0].Start, s.Start) < 0 {
			s.Start = c.Reads[0].Start
		}
		if bytes.Compare(c.Reads[n-1].End, s.End) > 0 {
			s.End = c.Reads[n-1].End
		}
	}
	return s
}

// Writing reports whether a key is among the writes.
func (c *Claim) Writing(key []byte) bool {
	_, found := slices.BinarySearchFunc(c.Writes, key, bytes.Compare)
	return found
}

// Reading reports whether a key is in one of the spans.
func (c *Claim) Reading(key []byte) bool {
	i := sort.Search(len(c.Reads), func(i int) bool { return bytes.Compare(c.Reads[i].End, key) > 0 })
	return i < len(c.Reads) && c.Reads[i].Contains(key)
}

// Conflicts reports whether one claim writes a key that the other reads or writes.
func (c *Claim) Conflicts(o *Claim) bool {
	return slices.ContainsFunc(c.Writes, func(key []byte) bool { return o.Writing(key) || o.Reading(key) }) ||
		len(c.Reads) > 0 && slices.ContainsFunc(o.Writes, c.Reading)
}

// Contested returns a key on which two claims conflict, or else the first key of c, which must not be empty.
func (c *Claim) Contested(o *Claim) []byte {
	if i := slices.IndexFunc(o.Writes, func(key []byte) bool { return c.Writing(key) || c.Reading(key) }); i >= 0 {
		return o.Writes[i]
	}
	if i := slices.IndexFunc(c.Writes, o.Reading); i >= 0 {
		return c.Writes[i]
	}
	return c.Span().Start
}

// WriteFrom returns the first written key at or after start, or else start.
func (c *Claim) WriteFrom(start []byte) []byte {
	if i, _ := slices.BinarySearchFunc(c.Writes, start, bytes.Compare); i < len(c.Writes) {
		return c.Writes[i]
	}
	return start
}
