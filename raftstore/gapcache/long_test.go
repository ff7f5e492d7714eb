//go:build integration || long

package gapcache

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore/engine"
)

// TestReadersFindTheSame: whatever is written, deleted and expires while gaps are searched for, a reader that skips
// gaps finds the same records as one that does not, at any sequence and timestamp, in both directions.
func TestReadersFindTheSame(t *testing.T) {
	const keyCount = 120
	passed := int64(0)
	for seed := range uint64(300) {
		w := newWorld(t, seed, 1+int(seed%3))
		for range 400 {
			i := w.rand.IntN(keyCount)
			switch w.rand.IntN(12) {
			case 0:
				w.commit(put(i, 0))
			case 1:
				w.commit(put(i, w.now+hlc.Timestamp(w.rand.IntN(30))))
			case 2, 3, 4:
				ops := []engine.Op{}
				for j := range 1 + w.rand.IntN(30) {
					ops = append(ops, remove(i+j))
				}
				w.commit(ops...)
			case 5:
				w.now += hlc.Timestamp(w.rand.IntN(10))
			case 6:
				w.c.Merge(w.seq-min(w.seq, 40), w.now-40)
			case 7, 8, 9:
				w.step()
			default:
				w.publish()
				w.compare(keyCount)
			}
		}
		w.publish()
		w.settle()
		for range 20 {
			w.compare(keyCount)
		}
		passed += w.c.Stats().Passed
	}
	require.Greater(t, passed, int64(10_000))
}
