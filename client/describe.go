package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/profile"
)

// Description describes the records of a keyspace, based on a sample.
type Description struct {
	Records uint64 // estimated number of records in the keyspace
	Bytes   uint64 // estimated size of their keys and values
	Ranges  int

	Sampled uint64 // number of records in the sample
	Places  int    // number of places in the keyspace that the sample was taken from
	// Complete says that the sample has all records, so Records and Bytes are exact.
	Complete bool

	Delimiter byte // the byte that seems to separate the parts of keys; '/' if there is none
	// Fields has first the parts of the keys (key[0] and so on), then value if the values are not JSON objects, and
	// then the fields of the objects in their order. Lists are described by their first element: tags[0].
	Fields []FieldDescription
	// FieldNames is the approximate number of different fields that the objects have. If there are more than 256,
	// Fields has the most frequent ones.
	FieldNames uint64
}

// FieldDescription describes a field of the records in a sample.
type FieldDescription struct {
	Name    string      // as expressions of a Query write it
	Records uint64      // number of records in the sample that have the field, including null
	Types   []TypeCount // sorted by frequency, the most frequent first
	// Least and Greatest have types as in QueryResult.Rows. Numbers sort before strings, and long strings are
	// truncated. nil: there is no such value.
	Least, Greatest any
	// Examples are up to five values. Short objects and lists are json.RawMessage, long ones a string with the
	// beginning of their JSON.
	Examples []any
}

// TypeCount says how many records have a value of a type: null, true/false, integer, number, text, binary (bytes that
// are not UTF-8), object or list.
type TypeCount struct {
	Type    string
	Records uint64
}

// Limits of a sample.
const (
	sampleRecords = 10_000
	sampleBytes   = 64 << 20
	samplePlaces  = 50  // minimum number of places, if the keyspace has more records than the sample
	maxPlaces     = 400 // maximum number of ranges that are visited
	sampleAtOnce  = 8
)

// Describe describes the records of a keyspace. It examines a sample of some 10,000 records, or all if there are
// fewer, from places that are spread over the keyspace, on the nodes that hold them. Its cost does not depend on the
// size of the keyspace. If nodes of an earlier version hold a part of the sample, the error is
// *FunctionNotFoundError.
func (k *Keyspace) Describe(ctx context.Context) (*Description, error) {
	return k.DescribeIn(ctx, k.All())
}

// DescribeIn is Describe for a span of the keyspace. It needs the permission to read only that span.
func (k *Keyspace) DescribeIn(ctx context.Context, span Span) (*Description, error) {
	if err := k.owns("span", span.ks); err != nil {
		return nil, err
	}
	layout, err := k.resolve(ctx)
	if err != nil {
		return nil, public(err, k)
	}
	s := sampler{ks: k, layout: layout, span: span, records: sampleRecords}
	ranges, err := s.ranges(ctx)
	if err != nil {
		return nil, err
	}
	d := &Description{Ranges: len(ranges)}
	for _, r := range ranges {
		d.Records += r.Records
		d.Bytes += r.Bytes
	}
	if d.Records > 0 {
		s.records = max(min(s.records, int(sampleBytes/max(d.Bytes/d.Records, 1))), samplePlaces)
	}
	all, err := s.place(ctx, nil, s.records)
	if err != nil {
		return nil, err
	}
	places := []place{all}
	if d.Complete = all.whole; !d.Complete {
		if places, err = s.spread(ctx, ranges, all.first); err != nil {
			return nil, err
		}
	}
	d.Delimiter = delimiterOf(s.seen)
	p, err := s.describe(ctx, places, d.Delimiter)
	if err != nil {
		if errors.As(err, new(*FunctionNotFoundError)) {
			return nil, fmt.Errorf("a node runs an earlier version, which can't describe keyspaces; upgrade all nodes first: %w", err)
		}
		return nil, err
	}
	d.Sampled = p.Records
	d.Places = len(places)
	d.FieldNames = p.FieldNames()
	if d.Complete || d.Records < p.Records { // nodes that have just started may not have counted their records yet
		d.Records, d.Bytes = p.Records, p.KeyBytes+p.ValueBytes
	}
	d.Fields = convert(p.Fields, describeField)
	return d, nil
}

// sampler finds the places from which a sample is taken.
type sampler struct {
	ks      *Keyspace
	layout  *keys.Layout
	span    Span
	records int // number of records in the whole sample

	mu   sync.Mutex
	seen [][]byte // the first and last keys of the places
}

// ranges returns the ranges of the span. It counts the records of those at its ends, which have other keys too.
func (s *sampler) ranges(ctx context.Context) (out []RangeInfo, _ error) {
	span, err := s.span.in(s.layout)
	if err != nil {
		return nil, err
	}
	all, err := s.ks.Ranges(ctx)
	for _, r := range all {
		whole, _ := s.ks.RangeSpan(r).in(s.layout) // the range is one of this keyspace
		switch inside := whole.Intersect(span); {
		case inside.Empty():
			continue
		case !inside.Equal(whole):
			bound := func(global []byte) []byte { return global[len(keys.KeyspacePrefix(s.layout.ID)):] }
			count, err := s.ks.db.Query(ctx, Span{ks: s.ks, part: &part{start: bound(inside.Start), end: bound(inside.End)}}, Query{})
			if err != nil {
				return nil, err
			}
			r.Records, r.Bytes = count.Records, r.Bytes/max(r.Records, 1)*count.Records
		}
		out = append(out, r)
	}
	return out, err
}

// place is a part of the sample: a few neighboring records.
type place struct {
	span        Span
	first, last []byte
	records     int
	whole       bool // no records follow it
}

// place finds the given number of records after a key, or the first ones if it is nil. It reads only their keys.
func (s *sampler) place(ctx context.Context, after []byte, records int) (place, error) {
	p := place{span: s.span}
	if after != nil {
		p.span = p.span.After(after)
	}
	for item, err := range s.ks.Scan(ctx, p.span, KeysOnly(), Limit(records+1), FreshSnapshot()) {
		if err != nil {
			return p, err
		}
		p.last = item.Key
		if p.records == 0 {
			p.first = item.Key
		}
		p.records++
	}
	if p.records > records {
		p.span = p.span.Before(p.last)
		p.records--
	} else {
		p.whole = true
	}
	if p.records > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.seen = append(s.seen, p.first, p.last)
	}
	return p, nil
}

// spread finds places all over the keyspace. They are in the order of the keyspace and do not overlap.
func (s *sampler) spread(ctx context.Context, ranges []RangeInfo, first []byte) ([]place, error) {
	starts, err := s.starts(ctx, ranges, first)
	if err != nil {
		return nil, err
	}
	found := make([]place, len(starts))
	err = s.each(len(starts), func(i int) (err error) {
		found[i], err = s.place(ctx, starts[i], max(s.records/len(starts), 2))
		return err
	})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(found, func(a, b place) int { return bytes.Compare(s.layout.Encode(a.first), s.layout.Encode(b.first)) })
	var places []place
	var end []byte // last key of the place before, as a global key
	for _, p := range found {
		last := s.layout.Encode(p.last)
		if p.records == 0 || bytes.Compare(last, end) <= 0 {
			continue
		}
		if bytes.Compare(s.layout.Encode(p.first), end) <= 0 {
			p.span = s.span.After(places[len(places)-1].last)
			if !p.whole {
				p.span = p.span.Before(p.last)
			}
		}
		places, end = append(places, p), last
	}
	return places, nil
}

// starts are the keys after which places begin. They need not exist.
func (s *sampler) starts(ctx context.Context, ranges []RangeInfo, first []byte) (starts [][]byte, err error) {
	if s.layout.Partition == keys.PartitionHash {
		if s.span.prefix != nil || s.span.start != nil { // a part of one group, whose keys are in order
			ranges = []RangeInfo{{}}
		} else { // hashing spreads any set of keys evenly
			for i := range samplePlaces {
				starts = append(starts, fmt.Appendf(nil, "place %d", i))
			}
			return starts, nil
		}
	}
	last := first
	for item, err := range s.ks.Scan(ctx, s.span, KeysOnly(), Reverse(), Limit(1), FreshSnapshot()) {
		if err != nil {
			return nil, err
		}
		last = item.Key
	}
	step := (len(ranges) + maxPlaces - 1) / maxPlaces
	records := uint64(0)
	for _, r := range ranges {
		records += r.Records
	}
	for i := 0; i < len(ranges); i += step {
		begin, end := first, last
		if bytes.Compare(ranges[i].Start, first) > 0 {
			begin = ranges[i].Start
		}
		if ranges[i].End != nil && bytes.Compare(ranges[i].End, last) < 0 {
			end = ranges[i].End
		}
		starts = append(starts, begin)
		each := samplePlaces / len(ranges)
		if records > 0 {
			each = int(samplePlaces * ranges[i].Records / records)
		}
		for j := 1; j < each; j++ {
			starts = append(starts, between(extendBound(begin, first), extendBound(end, last), j, each))
		}
	}
	return starts, nil
}

// extendBound extends a range boundary, which may be short, to the length of a key, with the key's bytes.
func extendBound(boundary, key []byte) []byte {
	if len(boundary) >= len(key) {
		return boundary
	}
	return slices.Concat(boundary, key[len(boundary):])
}

// kindOfByte returns the first and the last byte that a key may have at a position where two other keys have low and
// high: all digits, all letters of one case, or else the bytes from low to high.
func kindOfByte(low, high byte) (byte, byte) {
	for _, kind := range []string{"09", "AZ", "az"} {
		if kind[0] <= low && high <= kind[1] {
			return kind[0], kind[1]
		}
	}
	return low, high
}

// between returns a key that is about j/n of the way from a to b. Where both keys have digits it has a digit, and
// where they have letters a letter, because most other bytes would sort between the same two existing keys. For this
// it treats keys as numbers, where the base of each digit is the number of bytes that may occur there.
func between(a, b []byte, j, n int) []byte {
	const places = 8 // bytes after the common prefix that are computed: enough to distinguish thousands of keys
	var lows []byte
	var sizes []int
	from := 0.0
	to := 0.0
	unit := 1.0
	differ := 0
	for i := 0; i < len(a) && i < len(b) && differ < places; i++ {
		low, high := min(a[i], b[i]), max(a[i], b[i])
		if differ > 0 {
			low, high = kindOfByte(low, high)
		}
		if low != high || differ > 0 {
			differ++
		}
		size := int(high) - int(low) + 1
		unit /= float64(size)
		from += float64(a[i]-low) * unit
		to += float64(b[i]-low) * unit
		lows, sizes = append(lows, low), append(sizes, size)
	}
	key, rest := make([]byte, len(lows)), from+(to-from)*float64(j)/float64(n)
	for i, low := range lows {
		rest *= float64(sizes[i])
		digit := min(int(rest), sizes[i]-1)
		rest -= float64(digit)
		key[i] = low + byte(digit)
	}
	if bytes.Compare(key, a) < 0 {
		return a
	}
	return key
}

// each calls f for 0 to n-1, sampleAtOnce at a time, and returns the first error.
func (s *sampler) each(n int, f func(i int) error) error {
	var group errgroup.Group
	group.SetLimit(sampleAtOnce)
	for i := range n {
		group.Go(func() error { return f(i) })
	}
	return group.Wait()
}

var describeFunction = NewRangeFunc[api.Describe, *profile.Profile](api.FunctionDescribe)

// describe has the nodes describe the places, and merges the results.
func (s *sampler) describe(ctx context.Context, places []place, delimiter byte) (*profile.Profile, error) {
	profiles := make([]*profile.Profile, len(places))
	err := s.each(len(places), func(i int) (err error) {
		profiles[i], err = describeFunction.Run(ctx, places[i].span, api.Describe{Delimiter: string([]byte{delimiter})})
		return err
	})
	if err != nil {
		return nil, err
	}
	whole := new(profile.Profile)
	for _, p := range profiles {
		if p != nil {
			whole.Merge(p)
		}
	}
	return whole, nil
}

// delimiterOf is the first of the usual delimiters that occurs in more than half of the keys; '/' if there is none.
func delimiterOf(sample [][]byte) byte {
	for _, c := range []byte("/:|#,;") {
		n := lists.Count(sample, func(key []byte) bool { return bytes.IndexByte(key, c) >= 0 })
		if 2*n > len(sample) {
			return c
		}
	}
	return '/'
}

func describeField(f *profile.Field) FieldDescription {
	d := FieldDescription{Name: f.Name, Records: f.Records, Least: describedValue(f.Least), Greatest: describedValue(f.Greatest)}
	for kind, n := range f.Kinds {
		d.Types = append(d.Types, TypeCount{string(kind), n})
	}
	slices.SortFunc(d.Types, func(a, b TypeCount) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Type, b.Type))
	})
	for i := range f.Examples {
		d.Examples = append(d.Examples, describedValue(&f.Examples[i]))
	}
	return d
}

// describedValue converts a value to the types of QueryResult.Rows.
func describedValue(v *profile.Value) any {
	if v == nil {
		return nil
	}
	switch v.Kind {
	case profile.Binary:
		return v.Text
	case profile.Text:
	default:
		if cell, err := cellOf(v.Text); err == nil && !v.Cut {
			return cell
		}
	}
	if v.Cut {
		return string(v.Text) + "..."
	}
	return string(v.Text)
}
