// Package memstore is an in-memory implementation of the udf.StoreView and udf.StoreTx of a call, for tests of
// functions. It is not safe for concurrent use, and enforces none of the limits of a real store.
//
// It imports only packages that "locus fn new" copies into a project, because package guesttest needs it there.
package memstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/udf/internal/shape"
)

// Store is a set of records.
type Store struct {
	Data map[string]string
	// BatchBytes is the approximate size of scanned batches: the record that reaches it is the last one. 0 means 64
	// KiB.
	BatchBytes int
	// Err, if set, is returned by every access.
	Err error
	// Sent has the calls that were sent to other keys, in order.
	Sent []shape.Message
	// TTL holds the times to live of the keys that were put with one.
	TTL map[string]time.Duration
}

// New returns a store with a copy of data.
func New(data map[string]string) *Store {
	s := &Store{Data: maps.Clone(data), TTL: make(map[string]time.Duration)}
	if s.Data == nil {
		s.Data = make(map[string]string)
	}
	return s
}

// Clone returns a copy of the store.
func (s *Store) Clone() *Store {
	c := *s
	c.Data = maps.Clone(s.Data)
	c.TTL = maps.Clone(s.TTL)
	c.Sent = slices.Clone(s.Sent)
	return &c
}

// Get returns a value.
func (s *Store) Get(key []byte) ([]byte, bool, error) {
	v, ok := s.Data[string(key)]
	return []byte(v), ok, s.Err
}

// GetMany returns the values of the keys, in the same order. The value of a key that does not exist is nil.
func (s *Store) GetMany(keys [][]byte) ([][]byte, error) {
	values := make([][]byte, len(keys))
	for i, key := range keys {
		if v, ok := s.Data[string(key)]; ok {
			values[i] = append([]byte{}, v...)
		}
	}
	return values, s.Err
}

// Put writes a value. A time to live is rounded up to milliseconds, and a negative one is refused, as on a node.
func (s *Store) Put(key, value []byte, ttl time.Duration) error {
	if s.Err != nil {
		return s.Err
	}
	if ttl < 0 && ttl != shape.KeepTTL {
		return fmt.Errorf("a time to live of %s is negative", ttl)
	}
	s.Data[string(key)] = string(value)
	if ttl == shape.KeepTTL {
		return nil
	}
	delete(s.TTL, string(key))
	if ttl > 0 {
		s.TTL[string(key)] = time.Duration(shape.TTLMillis(ttl)) * time.Millisecond
	}
	return nil
}

// Delete removes a key.
func (s *Store) Delete(key []byte) error {
	delete(s.Data, string(key))
	return s.Err
}

// Send notes a call to another key.
func (s *Store) Send(keyspace string, key []byte, function string, codec shape.Codec, argument []byte) error {
	if s.Err == nil {
		s.Sent = append(s.Sent, shape.Message{Keyspace: keyspace, Key: bytes.Clone(key), Function: function, Codec: codec, Argument: bytes.Clone(argument)})
	}
	return s.Err
}

// Scan calls f with the packed batches of a span until f returns false.
func (s *Store) Scan(span shape.Span, f func(batch []byte) bool) error {
	if s.Err != nil {
		return s.Err
	}
	for _, b := range s.Batches(span) {
		if !f(b) {
			return nil
		}
	}
	return nil
}

// Batches returns the records of a span in packed batches.
func (s *Store) Batches(span shape.Span) (batches [][]byte) {
	limit := s.BatchBytes
	if limit == 0 {
		limit = 64 << 10
	}
	var b []byte
	for i, key := range slices.Sorted(maps.Keys(s.Data)) {
		k := []byte(key)
		if bytes.Compare(k, span.Start) < 0 || len(span.End) > 0 && bytes.Compare(k, span.End) >= 0 {
			continue
		}
		b = appendRecord(b, key, s.Data[key], i%3 == 2) // every third record expires, so that tests see both formats
		if len(b) >= limit {
			batches, b = append(batches, b), nil
		}
	}
	if len(b) > 0 {
		batches = append(batches, b)
	}
	return batches
}

// appendRecord adds a record to a packed batch, in the format of package packed (docs/reference/abi.md).
func appendRecord(b []byte, key, value string, expires bool) []byte {
	flags := uint16(0)
	if expires {
		flags = 1
	}
	b = binary.LittleEndian.AppendUint16(b, uint16(len(key)))
	b = binary.LittleEndian.AppendUint16(b, flags)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(value)))
	b = binary.LittleEndian.AppendUint64(b, 7) // the time of the write
	if expires {
		b = binary.LittleEndian.AppendUint64(b, 1<<62)
	}
	return append(append(b, key...), value...)
}
