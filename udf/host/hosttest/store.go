// Package hosttest has an in-memory host.Store for tests of calls. It enforces no limits and keeps nothing beyond the
// test.
package hosttest

import (
	"slices"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
)

// Store is a host.Store over a map of global keys.
type Store struct {
	Data map[string]string
	TTLs map[string]int64 // in milliseconds
}

func (t *Store) Get(key []byte) ([]byte, bool, error) {
	v, ok := t.Data[string(key)]
	return []byte(v), ok, nil
}

func (t *Store) Scan(span keys.Span, strip int, f func([]byte) bool) error {
	var names []string
	for k := range t.Data {
		if span.Contains([]byte(k)) {
			names = append(names, k)
		}
	}
	slices.Sort(names)
	var batch []byte
	for _, k := range names {
		batch = packed.Append(batch, []byte(k)[strip:], []byte(t.Data[k]), 1, 0)
	}
	if len(batch) > 0 {
		f(batch)
	}
	return nil
}

func (t *Store) Put(key, value []byte, ttl int64) error {
	t.Data[string(key)] = string(value)
	if t.TTLs == nil {
		t.TTLs = map[string]int64{}
	}
	t.TTLs[string(key)] = ttl
	return nil
}

// Rewrite keeps the record's time to live.
func (t *Store) Rewrite(key, value []byte) error { return t.Put(key, value, t.TTLs[string(key)]) }

func (t *Store) Delete(key []byte) error  { delete(t.Data, string(key)); return nil }
func (t *Store) Timestamp() hlc.Timestamp { return 99 }
func (t *Store) CallID() [24]byte         { return [24]byte{1, 2, 3} }
