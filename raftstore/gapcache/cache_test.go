package gapcache

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore/engine"
)

// world is an engine with a cache, whose searcher and applier the test runs step by step.
type world struct {
	t      *testing.T
	rand   *rand.Rand
	e      *engine.Memory
	c      *Cache
	seq    ids.Seq // visible
	now    hlc.Timestamp
	wanted bool // Options.Search was called

	search  *Search
	found   *engine.FoundGap
	pending []engine.Batch // committed to the engine, and not reported to the cache yet
}

func newWorld(t *testing.T, seed uint64, after int) *world {
	w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 1)), e: engine.NewMemory(engine.Limits{}), now: 100}
	w.c = New(Options{Data: 'd', Threshold: after, Seed: seed, Search: func() { w.wanted = true }})
	return w
}

func key(i int) []byte { return fmt.Appendf(nil, "d%04d", i) }

// commit writes to the engine and does not tell the cache yet.
func (w *world) commit(ops ...engine.Op) {
	b := engine.Batch{Seq: w.e.MaxSeq() + 1, Ops: ops}
	require.NoError(w.t, w.e.Apply([]engine.Batch{b}))
	w.pending = append(w.pending, b)
}

func (w *world) publish() {
	w.c.Applied(w.pending)
	w.pending, w.seq = nil, w.e.MaxSeq()
}

func (w *world) write(ops ...engine.Op) {
	w.commit(ops...)
	w.publish()
}

func put(i int, expires hlc.Timestamp) engine.Op {
	return engine.Op{Key: key(i), Value: engine.AppendValue(nil, []byte("v"), 1, expires)}
}

func remove(i int) engine.Op { return engine.Op{Key: key(i), Delete: true} }

// step runs the searcher's next step. It returns false if there is nothing to do.
func (w *world) step() bool {
	switch {
	case w.search == nil:
		if !w.wanted {
			return false
		}
		s, ok := w.c.Begin()
		w.wanted = ok
		if ok {
			w.search = s
		}
	case w.found == nil:
		found, err := engine.FindGap(w.e, w.search.Span, w.e.MaxSeq(), w.now, w.search.Visits)
		require.NoError(w.t, err)
		w.found = &found
	default:
		w.c.End(w.search, *w.found)
		w.search, w.found = nil, nil
	}
	return true
}

func (w *world) settle() {
	for w.step() {
	}
}

// visits counts the records that an engine's iterators return.
type visits struct {
	engine.Engine
	n int
}

type visitor struct {
	engine.Iterator
	n *int
}

func (v *visits) NewIterator(o engine.IterOptions) engine.Iterator {
	return visitor{v.Engine.NewIterator(o), &v.n}
}

func (v visitor) Next()           { *v.n++; v.Iterator.Next() }
func (v visitor) Seek(key []byte) { *v.n++; v.Iterator.Seek(key) }

// scan lists the keys that a reader finds, with or without the cache.
func (w *world) scan(o engine.ScanOptions) (found []string, visited int) {
	v := &visits{Engine: w.e}
	o.Yield = func(batch []byte) bool {
		for r := packed.NewReader(batch); r.Next(); {
			found = append(found, string(r.Key()))
		}
		return true
	}
	_, err := engine.ScanPacked(v, o)
	require.NoError(w.t, err)
	return found, v.n
}

// compare reads the same span with the cache and without it.
func (w *world) compare(keyCount int) {
	from := w.rand.IntN(keyCount)
	o := engine.ScanOptions{
		Span: keys.Span{Start: key(from), End: key(from + 1 + w.rand.IntN(keyCount))}, Reverse: w.rand.IntN(2) == 0,
		Seq: w.seq - ids.Seq(w.rand.IntN(int(min(w.seq, 40))+1)), At: w.now - hlc.Timestamp(w.rand.IntN(40)), Limit: int64(w.rand.IntN(4)),
	}
	want, _ := w.scan(o)
	o.Gaps = w.c
	got, _ := w.scan(o)
	require.Equal(w.t, want, got, "%+v", o)

	var living []string
	it := engine.NewLiveIterator(w.e, engine.IterOptions{Span: o.Span, Seq: o.Seq, Reverse: o.Reverse}, o.At, w.c)
	defer it.Close()
	for it.Valid() && (o.Limit == 0 || len(living) < int(o.Limit)) {
		v, err := engine.ParseValue(it.Value())
		require.NoError(w.t, err)
		if v.Expired(o.At) {
			it.NextExpired()
			continue
		}
		living = append(living, string(it.Key()))
		it.Next()
	}
	require.Equal(w.t, want, living, "%+v", o)
}

// TestAQueueIsReadAtItsHead: a reader of a queue's first record does not walk over the records that were taken before,
// however many they are. The same holds for a reader of the past.
func TestAQueueIsReadAtItsHead(t *testing.T) {
	const items = 5000
	w := newWorld(t, 1, 0)
	for i := range items {
		w.write(put(i, 0))
	}
	head := func(seq ids.Seq) (first string, visited int) {
		found, n := w.scan(engine.ScanOptions{Span: keys.Span{Start: key(0), End: key(items)}, Seq: seq, At: w.now, Limit: 1, Gaps: w.c})
		require.Len(t, found, 1)
		return found[0], n
	}
	most := 0
	for i := range items - 2 {
		first, visited := head(w.seq)
		require.Equal(t, string(key(i)), first)
		most = max(most, visited)
		w.write(remove(i))
		w.settle()
	}
	require.LessOrEqual(t, most, (missedFactorInTest+2)*DefaultThreshold)

	first, visited := head(w.seq - items/2)
	require.Equal(t, string(key(items/2-2)), first)
	require.LessOrEqual(t, visited, partRecords+2*DefaultThreshold)

	parts := w.c.Stats().Gaps
	w.c.Merge(w.seq, w.now)
	require.Less(t, w.c.Stats().Gaps, parts)
	_, visited = head(w.seq)
	require.LessOrEqual(t, visited, (missedFactorInTest+2)*DefaultThreshold)
}

// missedFactorInTest is engine.missedFactor: after that many times DefaultThreshold dead records a reader calls Missed.
const missedFactorInTest = 4

// TestMemoryIsBounded: gaps with the fewest records are evicted first.
// The jobs of a queue are put into the gap behind the earlier ones, which reaches over other dead records. Each job has
// left a part behind, and every reader of the queue went through all parts.
func TestAQueueLeavesFewParts(t *testing.T) {
	const jobs = 5000
	w := newWorld(t, 1, DefaultThreshold)
	w.write(put(9999, 0))
	for job := 0; job < jobs; {
		burst := 1 + w.rand.IntN(10)
		for i := range burst {
			w.write(put(job+i, 0))
		}
		for range burst {
			delivery := engine.Op{Key: fmt.Appendf(key(9000), "/%04d", job), Delete: true}
			w.write(remove(job), delivery)
			job++
		}
		w.scan(engine.ScanOptions{Span: keys.Span{Start: key(0), End: key(9000)}, Seq: w.seq, At: w.now, Gaps: w.c})
		w.wanted = true
		w.settle()
	}

	require.Less(t, w.c.Stats().Gaps, int64(jobs/100))
	_, visited := w.scan(engine.ScanOptions{Span: keys.Span{Start: key(0), End: key(9000)}, Seq: w.seq, At: w.now, Gaps: w.c})
	require.Less(t, visited, 100)
	for range 100 {
		w.compare(jobs)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	w := newWorld(t, 1, 1)
	long := func(i int, end string) []byte { return fmt.Appendf(nil, "d%06d%04000d%s", i, 0, end) }
	w.write(engine.Op{Key: []byte("d"), Delete: true})
	for i := range 4000 {
		w.c.mu.Lock()
		w.c.keep(&gap{Gap: engine.Gap{Span: keys.Span{Start: long(i, "a"), End: long(i, "b")}}, dead: 1 + 1000*(i%2)})
		w.c.mu.Unlock()
	}
	s := w.c.Stats()
	require.LessOrEqual(t, w.c.mu.bytes, int64(maxBytes))
	require.Greater(t, s.Gaps, int64(1800))
	require.Greater(t, s.Dead/s.Gaps, int64(800))
}

// deleteRun deletes the records of [from, to) in one batch.
func (w *world) deleteRun(from, to int) {
	var ops []engine.Op
	for i := from; i < to; i++ {
		ops = append(ops, remove(i))
	}
	w.write(ops...)
}

// TestDeletionsOutOfOrderLeaveNoHoles: a bulk writer's deletions arrive out of order. The runs that close the holes
// between gaps may have no hint of their own, and the first reader would walk over all of them.
func TestDeletionsOutOfOrderLeaveNoHoles(t *testing.T) {
	const runs, run = 20, 50
	w := newWorld(t, 1, 0)
	for i := range runs*run + 1 {
		w.write(put(i, 0))
	}
	for i := 0; i < runs*run; i += 2 * run {
		w.deleteRun(i, i+run)
		w.c.Missed(key(i))
		w.settle()
	}
	for i := run; i < runs*run; i += 2 * run {
		w.deleteRun(i, i+run)
		w.settle()
	}
	found, visited := w.scan(engine.ScanOptions{Span: keys.Span{Start: key(0), End: key(9999)}, Seq: w.seq, At: w.now, Limit: 1, Gaps: w.c})
	require.Equal(t, []string{string(key(runs * run))}, found)
	require.LessOrEqual(t, visited, DefaultThreshold+1)
}

// TestDeletionsDuringASearch: the record at which a search has stopped is deleted before the gap is in the cache.
func TestDeletionsDuringASearch(t *testing.T) {
	w := newWorld(t, 1, 0)
	w.write(put(50, 0), put(100, 0))
	w.deleteRun(0, 50)
	w.c.Missed(key(0))
	for w.found == nil {
		w.step()
	}
	w.deleteRun(50, 100)
	w.settle()
	require.EqualValues(t, 100, w.c.Stats().Dead)
}

// TestOneSearchServesAllItsHints: a large batch of deletions brings many hints, which all lie in one gap.
func TestOneSearchServesAllItsHints(t *testing.T) {
	w := newWorld(t, 1, 0)
	w.write(put(1000, 0))
	w.deleteRun(0, 1000)
	for i := 0; i < 1000; i += 64 {
		w.c.Missed(key(i))
	}
	w.settle()
	require.Equal(t, Stats{Searches: 1, Gaps: 1, Dead: 1000}, w.c.Stats())
}
