package rangerun

import (
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// selectedBytes is the size from which a batch of selected records is passed on.
const selectedBytes = 64 << 10

// scanSelected is a scan of the keys that the request lists. Only queries have such a list, and they read neither the
// timestamps nor the expiry times of records.
func (w *work) scanSelected(f func(raftstore.Batch) bool) error {
	var b raftstore.Batch
	for i, key := range w.req.Keys {
		value, found, err := w.snapshot.Get(key)
		if err != nil {
			return err
		}
		if found {
			b.Packed = packed.Append(b.Packed, key[w.layout.HeaderLen():], value, 0, 0)
			b.Records = b.Records + 1
			b.Bytes = len(b.Packed)
			b.Decoded = true
		}
		if b.Bytes >= selectedBytes || b.Records > 0 && i == len(w.req.Keys)-1 {
			if !f(b) {
				break
			}
			b = raftstore.Batch{Packed: b.Packed[:0]}
		}
	}
	return nil
}

// accumulateSelected is accumulate for the keys that the request lists. It bypasses the caches.
func (w *work) accumulateSelected(log *host.Log, f udf.Runnable) error {
	a := &accumulation{work: w, log: log, f: f, enough: w.workload()}
	defer a.close()
	if err := a.begin(); err != nil {
		return err
	}
	err := w.eachBatch(log, w.scanSelected, func(b raftstore.Batch) (more bool, _ error) {
		if more = !a.enough(b.Bytes); !more {
			w.resp.Resume = w.resume(b)
		}
		return more, addBatch(log, a.open, b)
	})
	if err != nil {
		return err
	}
	return a.finish()
}
