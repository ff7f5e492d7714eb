package load

import (
	"context"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/idempotency"
)

// errorPause is the pause after a failed operation. It keeps clients from overloading a store that refuses all
// requests.
const errorPause = 10 * time.Millisecond

// worker is one client.
type worker struct {
	run     *run
	index   int
	rng     *rand.Rand
	chooser chooser
	key     []byte
}

func newWorker(r *run, index int) *worker {
	w := &worker{run: r, index: index, rng: newRand(r.o.Seed, uint64(index))}
	keys := uint64(r.o.Keys)
	switch r.choice {
	case Uniform:
		w.chooser = &uniform{w.rng, keys}
	case Zipfian:
		w.chooser = newZipfian(w.rng, keys, r.zeta)
	case Latest:
		w.chooser = &latest{newZipfian(w.rng, keys, r.zeta), r.inserts}
	}
	return w
}

// step issues the next operation, unless the time is over. A failed operation is recorded, and does not end the run.
func (w *worker) step(ctx context.Context) (more bool, _ error) {
	due, ok := w.due(ctx)
	if !ok {
		return false, nil
	}
	o := w.operate(ctx)
	if ctx.Err() != nil {
		return false, nil // ignore the error that the interruption caused
	}
	o.due, o.ended = due, time.Now()
	o.inTime = o.ended.Before(w.run.to)
	w.run.recorder.record(w.index, o, !o.ended.Before(w.run.from))
	if o.err != nil {
		_ = retry.Sleep(ctx, errorPause)
	}
	return true, nil
}

// due waits until the next operation is due, and returns the time when it was due. It returns false if there are no
// more operations.
func (w *worker) due(ctx context.Context) (time.Time, bool) {
	r := w.run
	if r.o.Rate == 0 {
		now := time.Now()
		return now, now.Before(r.to)
	}
	due := r.begun.Add(time.Duration(float64(r.issued.Add(1)-1) / r.o.Rate * float64(time.Second)))
	if !due.Before(r.to) {
		return due, false
	}
	if retry.Sleep(ctx, time.Until(due)) != nil {
		return due, false
	}
	if !time.Now().Before(r.to) {
		// The store is too slow for the rate. The remaining operations are counted and not issued, because otherwise
		// the run could take arbitrarily long.
		w.countNotStarted()
		return due, false
	}
	return due, true
}

// countNotStarted counts the operation that this worker took, and all that are not issued any more.
func (w *worker) countNotStarted() {
	r := w.run
	r.late.Add(1)
	all := uint64(math.Ceil(r.to.Sub(r.begun).Seconds() * r.o.Rate))
	for {
		n := r.issued.Load()
		if n >= all {
			return
		}
		if r.issued.CompareAndSwap(n, all) {
			r.late.Add(int64(all - n))
			return
		}
	}
}

// operate does one operation.
func (w *worker) operate(ctx context.Context) outcome {
	o := outcome{kind: w.run.workload.kindAt(w.rng.IntN(100))}
	switch o.kind {
	case Get:
		o.err = w.get(ctx, w.choose())
	case Put:
		if w.run.workload.name == keyedPut {
			ctx = idempotency.With(ctx, &idempotency.Key{Name: strconv.FormatUint(rand.Uint64(), 36)}) // not from the seed, which runs share
		}
		o.err = w.put(ctx, w.choose())
	case Insert:
		n := w.run.inserts.begin()
		o.err = w.put(ctx, n)
		w.run.inserts.end(n)
	case Scan:
		o.records, o.err = w.scan(ctx)
	case ReadModifyWrite:
		n := w.choose()
		if o.err = w.get(ctx, n); o.err == nil {
			o.err = w.put(ctx, n)
		}
	case Increment:
		o.attempts, o.err = w.increment(ctx)
	case Transfer:
		from := w.choose()
		w.key = AppendKey(AppendKey(w.key[:0], from), w.chooseOpposite(from))
		o.err = w.run.target.(Transactor).Transfer(ctx, w.key[:KeySize], w.key[KeySize:])
	}
	return o
}

func (w *worker) choose() uint64 { return w.chooser.next() }

// chooseOpposite chooses a key in the half of the key space that does not have key n. With very few keys that half may be empty;
// then it returns the next key.
func (w *worker) chooseOpposite(n uint64) uint64 {
	for range 64 {
		if other := w.choose(); Scramble(other)>>63 != Scramble(n)>>63 {
			return other
		}
	}
	return (n + 1) % uint64(w.run.o.Keys)
}

func (w *worker) get(ctx context.Context, n uint64) error {
	w.key = AppendKey(w.key[:0], n)
	_, found, err := w.run.target.Get(ctx, w.key)
	if err == nil && !found {
		err = ErrNotFound
	}
	return err
}

func (w *worker) scan(ctx context.Context) (records int, err error) {
	w.key = AppendKey(w.key[:0], w.choose())
	n := shortScan
	if w.run.workload.name != "scan" {
		n = 1 + w.rng.IntN(maxScan)
	}
	if records, err = w.run.target.Scan(ctx, w.key, n); err == nil && records == 0 {
		err = ErrNotFound // the scan begins at a loaded key
	}
	return records, err
}

func (w *worker) put(ctx context.Context, n uint64) error {
	w.key = AppendKey(w.key[:0], n)
	return w.run.target.Put(ctx, w.key, w.run.noise.cut(w.rng, w.run.o.ValueSize))
}

func (w *worker) increment(ctx context.Context) (int, error) {
	attempts, err := w.run.target.Increment(ctx, CounterKey)
	if err != nil {
		w.run.uncounted.Add(1)
	} else {
		w.run.counted.Add(1)
	}
	return attempts, err
}
