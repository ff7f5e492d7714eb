package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Split is the result of splitting a range.
type Split struct {
	Left, Right RangeID
	// Key is the start of the right range, in the format of RangeInfo.Start.
	Key []byte
}

// Split splits the range that contains key. The right part begins at key or, if groups have several keys, at the
// start of its group.
func (k *Keyspace) Split(ctx context.Context, key []byte) (Split, error) {
	if err := checkKey(key); err != nil {
		return Split{}, err
	}
	l, err := k.resolve(ctx)
	if err != nil {
		return Split{}, public(err, k)
	}
	return k.splitAt(ctx, l.Encode(key))
}

func (k *Keyspace) splitAt(ctx context.Context, global []byte) (Split, error) {
	m, err := call(ctx, k.db, false, rpc(service.SplitRange, &locuspb.SplitRangeRequest{Key: global}))
	if err != nil {
		return Split{}, public(err, k)
	}
	s := Split{Left: RangeID(m.Left), Right: RangeID(m.Right)}
	if id, ok := keys.KeyspaceOf(m.Key); ok {
		s.Key = userBound(m.Key, keys.KeyspaceSpan(id))
	}
	return s, nil
}

// SplitRange splits a range in the middle of its records, between two groups. To find the middle it reads the keys of
// the range, without values. If the range has no two groups, or belongs to no keyspace, the error is
// *InvalidArgumentError.
func (db *DB) SplitRange(ctx context.Context, id RangeID) (Split, error) {
	r, err := db.findRange(ctx, id)
	if err != nil {
		return Split{}, err
	}
	if r.Keyspace == "" || r.Keyspace == systemName {
		return Split{}, &InvalidArgumentError{Reason: fmt.Sprintf("range %s does not belong to a keyspace and can't be split", ids.RangeID(id))}
	}
	ks := db.Keyspace(r.Keyspace)
	key, err := ks.middle(ctx, r)
	if err != nil {
		return Split{}, err
	}
	return ks.splitAt(ctx, key)
}

// findRange describes one range. It lists all only if the placement driver can't explain that one: the driver may be of
// an earlier release, or may not have heard of a split yet.
func (db *DB) findRange(ctx context.Context, id RangeID) (RangeInfo, error) {
	e, err := db.ExplainRange(ctx, id)
	if !errors.As(err, new(*InvalidArgumentError)) {
		return e.Range, err
	}
	ranges, err := db.Ranges(ctx)
	if err != nil {
		return RangeInfo{}, err
	}
	i := slices.IndexFunc(ranges, func(r RangeInfo) bool { return r.ID == id })
	if i < 0 {
		return RangeInfo{}, &InvalidArgumentError{Reason: fmt.Sprintf("range %s is not known", ids.RangeID(id))}
	}
	return ranges[i], nil
}

// middle is the shortest global key between two groups in the middle of a range.
func (k *Keyspace) middle(ctx context.Context, r RangeInfo) ([]byte, error) {
	l, err := k.resolve(ctx)
	if err != nil {
		return nil, public(err, k)
	}
	start := append(keys.KeyspacePrefix(l.ID), r.Start...)
	var s sample
	previous, separator := start, start // the latter precedes the current group
	for item, err := range k.Scan(ctx, k.RangeSpan(r), KeysOnly()) {
		if err != nil {
			return nil, err
		}
		key := l.Encode(item.Key)
		if bytes.Compare(l.SplitKey(key), previous) > 0 {
			separator = l.Separator(previous, key)
		}
		previous = key
		s.add(separator, bytes.Compare(separator, start) > 0)
	}
	if len(s.keys) == 0 {
		return nil, &InvalidArgumentError{Reason: fmt.Sprintf("range %s can't be split: it has fewer than two groups of keys", ids.RangeID(r.ID))}
	}
	return s.middle(), nil
}

// sampleSize is how many keys of a range are kept to choose its middle from. It is enough for an error below one
// percent.
const sampleSize = 512

// sample keeps evenly spaced keys out of many. It takes each step-th key and, when it is full, drops every other one
// and doubles the step.
type sample struct {
	keys  [][]byte
	at    []uint64 // how many keys precede each kept key
	count uint64
	step  uint64
}

// add counts a key, and may keep it if fits says that the range can be split there.
func (s *sample) add(key []byte, fits bool) {
	s.step = max(s.step, 1)
	if fits && s.count%s.step == 0 || fits && len(s.keys) == 0 {
		s.keys, s.at = append(s.keys, key), append(s.at, s.count)
	}
	s.count++
	if len(s.keys) == sampleSize {
		for i := range sampleSize / 2 {
			s.keys[i], s.at[i] = s.keys[2*i+1], s.at[2*i+1]
		}
		s.keys, s.at = s.keys[:sampleSize/2], s.at[:sampleSize/2]
		s.step *= 2
	}
}

// middle is the first kept key that has at least half of all keys before it; if there is none, the last kept key.
func (s *sample) middle() []byte {
	i, _ := slices.BinarySearch(s.at, s.count/2)
	return s.keys[min(i, len(s.keys)-1)]
}
