package table

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/txn"
)

// collect reads a span, which must have a limit. No value in the result is nil.
func collect(r txn.Reader, keyspace string, s txn.Span) (records []txn.Record, _ error) {
	// A scan refuses a bound that is longer than any key. The next shorter one divides the keys in the same way.
	if len(s.End) > maxKeyBytes {
		s.End = txn.Prefix(s.End[:maxKeyBytes]).End
	}
	if len(s.Start) > maxKeyBytes {
		if s.Start = txn.Prefix(s.Start[:maxKeyBytes]).End; s.Start == nil {
			return nil, nil
		}
	}
	if len(s.End) > 0 && bytes.Compare(s.Start, s.End) >= 0 {
		return nil, nil
	}
	for record, err := range r.Scan(keyspace, s) {
		if err != nil {
			return nil, err
		}
		if record.Value == nil {
			record.Value = []byte{}
		}
		records = append(records, record)
	}
	return records, nil
}

// beyond returns the part of a span that a scan has yet to read after a key.
func beyond(s txn.Span, key []byte) txn.Span {
	if s.Reverse {
		s.End = key
	} else {
		s.Start = slices.Concat(key, []byte{0})
	}
	return s
}

// nextStart returns the key after the first limit records of a batch, or nil if it has fewer.
func nextStart(batch []txn.Record, limit int) []byte {
	if len(batch) < limit {
		return nil
	}
	return beyond(txn.Span{}, batch[limit-1].Key).Start
}
