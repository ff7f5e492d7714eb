package udf

import "time"

// directTx is the transaction of a function that ReadWriteOf declared. It records the store's errors, as storeTx does for
// other functions.
type directTx struct{ t *storeTx }

var _ StoreTx = directTx{}

func (d directTx) Get(key []byte) ([]byte, bool, error) { return d.t.Get(key) }

func (d directTx) Put(key, value []byte, ttl time.Duration) error { return d.t.PutTTL(key, value, ttl) }

func (d directTx) Delete(key []byte) error { return d.t.Delete(key) }

func (d directTx) Scan(span Span, f func(batch []byte) bool) error {
	d.t.mu.Lock()
	defer d.t.mu.Unlock()
	if d.t.failed == nil {
		d.t.failed = d.t.store.Scan(span, f)
	}
	return d.t.failed
}
