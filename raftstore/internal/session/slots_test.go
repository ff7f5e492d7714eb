package session

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// apply writes an entry's records. The engine in memory panics if a key is written twice.
func apply(t *testing.T, e engine.Engine, seq ids.Seq, writes []entry.LocalWrite) {
	t.Helper()
	b := engine.Batch{Seq: seq}
	for _, w := range writes {
		b.Ops = append(b.Ops, engine.Op{Key: rangeKey(w.Suffix), Value: w.Value, Delete: w.Value == nil})
	}
	require.NoError(t, e.Apply([]engine.Batch{b}))
}

// bytesByKey returns what 10,000 entries of a session write to each key, with four entries in flight.
func bytesByKey(resultBytes int) map[string]int {
	table, written := newTable(Limits{}), make(map[string]int)
	for base := range uint64(10_000) {
		d := &Delta{Floor: base + 1, Results: []Result{{Number: base + 4, Result: make([]byte, resultBytes)}}}
		for _, w := range table.Record(ID{1}, base, d) {
			written[string(w.Suffix)] += len(w.Value)
		}
	}
	return written
}

// Without reuse each entry leaves a deleted key, which every lease change and split has to step over.
func TestASessionReusesItsKeys(t *testing.T) {
	require.Equal(t, 4, len(bytesByKey(0)))
}

func TestTheVersionsOfAKeyAreBounded(t *testing.T) {
	written := bytesByKey(4000)
	require.LessOrEqual(t, len(written), 40)
	for _, n := range written {
		require.LessOrEqual(t, n, reuseBytes)
	}
}

func TestASessionEndsAndBeginsInOneEntry(t *testing.T) {
	e := engine.NewMemory(engine.Limits{})
	table := newTable(Limits{})
	id := ID{1}
	apply(t, e, 1, table.Record(id, 0, &Delta{Floor: 1, Results: []Result{{Number: 1}}}))
	dropped := table.Drop(nil, id)
	apply(t, e, 2, append(dropped, table.Record(id, 1, &Delta{Floor: 2, Results: []Result{{Number: 2}}})...))
	loaded, err := Load(e, keys.PrefixSpan(rangeKey(nil)), 2, 0, Limits{})
	require.NoError(t, err)
	require.Contains(t, loaded.sessions[id].results, uint64(2))
}

// No result is lost when the lease moves between this release and one that writes each record at its entry's base.
func TestLeaseholdersOfBothReleasesKeepAllResults(t *testing.T) {
	e := engine.NewMemory(engine.Limits{})
	table := newTable(Limits{})
	id := ID{1}
	rng := rand.New(rand.NewPCG(1, 2))
	floor := uint64(1)
	earlier := false
	for base := range uint64(1000) {
		number := base + 1
		if rng.IntN(3) == 0 {
			floor += rng.Uint64N(number - floor + 1)
		}
		d := &Delta{Floor: floor, Results: []Result{{Number: number}}}
		var writes []entry.LocalWrite
		if earlier {
			writes = append(writes, entry.LocalWrite{Suffix: suffix(id, base), Value: d.encode()})
			for _, ref := range table.sessions[id].records {
				if ref.highest < floor {
					writes = append(writes, entry.LocalWrite{Suffix: suffix(id, ref.slot)})
				}
			}
		} else {
			writes = table.Record(id, base, d)
		}
		apply(t, e, ids.Seq(number), writes)

		loaded, err := Load(e, keys.PrefixSpan(rangeKey(nil)), ids.Seq(number), 0, Limits{})
		require.NoError(t, err)
		s := loaded.sessions[id]
		require.Equal(t, floor, s.floor)
		require.Len(t, s.results, int(number-floor+1))
		require.Len(t, s.records, len(s.results))
		require.LessOrEqual(t, s.records[len(s.records)-1].slot, base)
		if moves := rng.IntN(10) == 0; moves || earlier {
			table, earlier = loaded, earlier != moves
		}
	}
}
