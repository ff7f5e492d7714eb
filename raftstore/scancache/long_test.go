//go:build integration || long

package scancache

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// TestModel: whatever is written, also during scans, and at whatever sequence and timestamp a reader reads, the cache
// returns what the engine returns.
func TestModel(t *testing.T) {
	remembered := 0
	defer func() { require.Greater(t, remembered, 200, "results were remembered") }()
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 5))
		s := newStore(t, minBytes<<rng.IntN(3))
		s.batch, s.c.cellSize = 40+rng.IntN(600), 40+rng.IntN(1000)
		prefixes := 1 + rng.IntN(12) // number of different stripped prefixes in one block
		key := func() string { return fmt.Sprintf("d%02d/%02d", rng.IntN(prefixes), rng.IntN(300/prefixes)) }
		write := func() {
			ops := map[string]engine.Op{}
			for range 1 + rng.IntN(3) {
				k := key()
				if rng.IntN(3) == 0 {
					ops[k] = del(k)
				} else {
					var expires hlc.Timestamp
					if rng.IntN(4) == 0 {
						expires = hlc.Timestamp(50 + rng.IntN(100))
					}
					ops[k] = put(k, fmt.Sprint(s.seq), expires)
				}
			}
			var list []engine.Op
			for _, op := range ops {
				list = append(list, op)
			}
			s.apply(list...)
		}
		s.between = func() {
			if rng.IntN(4) == 0 {
				write()
			}
		}
		hits, known := 0, 0
		for range 150 {
			for range rng.IntN(3) {
				write()
			}
			sp := span(key(), key())
			if rng.IntN(2) == 0 {
				sp = span("d", "e")
			}
			if sp.Empty() {
				continue
			}
			seq := s.seq - ids.Seq(rng.IntN(int(min(s.seq, 20))+1))
			at := hlc.Timestamp(40 + rng.IntN(120))
			if rng.IntN(2) == 0 {
				at = 100
			}
			hits += s.check(sp, seq, at, 4)
			s.consistent()
			within := span("d", "e")
			if cut := key(); rng.IntN(4) == 0 && !sp.Contains([]byte(cut)) { // the range was split
				if cut <= string(sp.Start) {
					within.Start = []byte(cut)
				} else {
					within.End = []byte(cut)
				}
			}
			known += s.checkCells(sp, within, fmt.Sprint("sum", rng.IntN(2)), seq, at)
			s.consistent()
		}
		require.Positive(t, hits, "seed %d: the cache was of no use", seed)
		remembered += known
		require.Positive(t, s.c.Stats().Ended, "seed %d", seed)
		require.Empty(t, s.c.mu.fills)
	}
}

// TestAMovingWindowLeavesFewCells: where a queue has passed, its empty cells become one.
func TestAMovingWindowLeavesFewCells(t *testing.T) {
	s := newStore(t, minBytes<<4)
	for i := range 6000 {
		s.apply(put(fmt.Sprintf("d/%05d", i), "0123456789", 0))
		if i >= 200 {
			s.apply(del(fmt.Sprintf("d/%05d", i-200)))
		}
		if i%7 == 0 {
			s.all("f", s.seq)
		}
	}
	require.Less(t, ordered.AsSet(s.c.mu.cells).Len(), 20)
}
