package locks

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// modelKeys is the number of keys in these tests. Each is one byte.
const modelKeys = 24

// model is a claim as two sets of keys.
type model struct{ writes, reads uint32 }

func (m model) conflicts(o model) bool {
	return m.writes&(o.writes|o.reads) != 0 || o.writes&m.reads != 0
}

func randomClaim(rng *rand.Rand) (_ Claim, m model) {
	var writes [][]byte
	var reads []keys.Span
	for range 1 + rng.IntN(4) {
		from := rng.IntN(modelKeys - 4)
		key := []byte{byte(from)}
		switch n := rng.IntN(6); {
		case n == 0:
			reads, m.reads = append(reads, keys.KeySpan(key)), m.reads|1<<from
		case n < 4:
			reads, m.reads = append(reads, keys.Span{Start: key, End: []byte{byte(from + n)}}), m.reads|(1<<n-1)<<from
		default:
			writes, m.writes = append(writes, key), m.writes|1<<from
		}
	}
	return NewClaim(writes, reads), m
}

func TestClaimsAreSetsOfKeys(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		a, am := randomClaim(rng)
		b, bm := randomClaim(rng)
		require.Equal(t, am.conflicts(bm), a.Conflicts(&b), "%v and %v", a, b)
		both, m := a.With(&b), model{am.writes | bm.writes, am.reads | bm.reads}
		for i := range modelKeys {
			key, claimed := []byte{byte(i)}, (m.writes|m.reads)>>i&1 == 1
			require.Equal(t, m.writes>>i&1 == 1, both.Writing(key))
			require.Equal(t, claimed, both.Writing(key) || both.Reading(key))
			require.True(t, !claimed || both.Span().Contains(key))
		}
	}
}

// Locks are granted and ended by their records. Each table finds the conflicts of its own time, also after later entries.
func TestTablesFollowTheirRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 2))
	type held struct {
		lock *Lock
		model
	}
	var table *Table
	var now []held
	check := func(table *Table, all []held) {
		require.Equal(t, len(all), table.Len())
		claim, m := randomClaim(rng)
		found := table.Conflicts(&claim)
		for _, h := range all {
			require.Equal(t, h.lock, table.Find(h.lock.ID))
			require.Equal(t, h.conflicts(m), slices.Contains(found, table.Find(h.lock.ID)))
		}
	}
	for i := range 3000 {
		before, then := table, slices.Clone(now)
		claim, m := randomClaim(rng)
		var w entry.RecordWrite
		if at := slices.IndexFunc(now, func(h held) bool { return h.conflicts(m) }); at >= 0 {
			w.Key = now[at].lock.Record().EncodeKey()
			now = slices.Delete(now, at, at+1)
		} else {
			id := append(bytes.Repeat([]byte{byte(i)}, IDLen-1), byte(i>>8))
			l := &Lock{ID: id, Granted: hlc.Timestamp(i + 1), Age: []byte("age"), Anchor: []byte("anchor")}
			l.Writes, l.Reads = append(l.Writes, claim.Writes...), append(l.Reads, claim.Reads...)
			w.Key, w.Value = l.Record().EncodeKey(), l.Record().EncodeValue()
			now = append(now, held{l, m})
		}
		var err error
		table, err = table.After([]entry.RecordWrite{w}, keys.Span{})
		require.NoError(t, err)
		check(table, now)
		check(before, then)
	}
}

func TestARecordWithoutKeysIsNoLock(t *testing.T) {
	_, err := FromRecord(&keyrecord.Record{Kind: keyrecord.Lock, ID: make([]byte, IDLen)})
	require.Error(t, err)
}
