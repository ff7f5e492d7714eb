package outcomes

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// store has the key records of a range, and the index of its leaseholder.
type store struct {
	*Index
	t       *testing.T
	records map[string]*keyrecord.Record
}

func newStore(t *testing.T, limit int64) *store {
	return &store{NewIndex(&Budget{Limit: limit}), t, map[string]*keyrecord.Record{}}
}

func (s *store) read(kind keyrecord.Kind, key, id []byte) (*keyrecord.Record, error) {
	return s.records[string(keyrecord.EncodeKey(kind, key, id))], nil
}

// outcome is that of one command.
type outcome struct {
	key   string
	until int64
	id    []byte
	body  []byte
}

func idOf(n int) []byte { return binary.BigEndian.AppendUint64(make([]byte, 8), uint64(n)) }

// write stores outcomes with one entry, and returns its records.
func (s *store) write(outcomes ...outcome) []*keyrecord.Record {
	for _, o := range outcomes {
		s.Add(&keyrecord.Record{Kind: keyrecord.Outcome, Key: []byte(o.key), ID: o.id, Body: o.body}, o.until)
	}
	records, err := s.Flush(s.read, 1)
	require.NoError(s.t, err)
	for _, r := range records {
		require.Nil(s.t, s.records[string(r.EncodeKey())], "a record is overwritten")
		s.records[string(r.EncodeKey())] = r
	}
	return records
}

// find searches as the sequencer does.
func (s *store) find(o outcome) []byte {
	body, err := s.Find(s.read, []byte(o.key), o.until, o.id)
	require.NoError(s.t, err)
	if own, _ := s.read(keyrecord.Outcome, []byte(o.key), o.id); body == nil && own != nil {
		return own.Body
	}
	return body
}

func TestB10EveryOutcomeIsFound(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := newStore(t, 1<<rng.IntN(16))
		var all []outcome
		for range 100 {
			entry := make([]outcome, rng.IntN(12))
			for i := range entry {
				n := len(all) + i
				entry[i] = outcome{fmt.Sprint(rng.IntN(3)), 1 + rng.Int64N(10_000), idOf(n), fmt.Append(nil, n)}
				require.Nil(t, s.find(entry[i]))
			}
			s.write(entry...)
			all = append(all, entry...)
			if rng.IntN(10) == 0 {
				s.Clear()
			}
		}

		for _, o := range all {
			require.Equal(t, o.body, s.find(o))
		}
		for _, r := range s.records {
			s.Deleted(r)
		}
		require.Zero(t, s.budget.Used())
	}
}

func TestB10EqualFingerprints(t *testing.T) {
	rng := rand.NewChaCha8([32]byte{})
	var a, b []byte
	for seen := map[uint32][]byte{}; a == nil; {
		b = make([]byte, 16)
		_, _ = rng.Read(b)
		a, seen[fingerprint(b)] = seen[fingerprint(b)], b
	}
	first, second := outcome{"k", 1, a, []byte("a")}, outcome{"k", 1, b, []byte("b")}

	s := newStore(t, 1<<20)
	s.write(first, outcome{"k", 1, idOf(1), []byte("1")})
	require.Nil(t, s.find(second))
	s.write(second, outcome{"k", 1, idOf(2), []byte("2")})
	for range 2 {
		require.Equal(t, first.body, s.find(first))
		require.Equal(t, second.body, s.find(second))
		s.Clear()
	}
}

func TestB9ABundleIsDueAfterItsDeadlines(t *testing.T) {
	for _, until := range []int64{1, 4095, 4096, 4097, 1_800_000_000_000} {
		records := newStore(t, 1<<20).write(outcome{"k", until, idOf(1), nil}, outcome{"k", until, idOf(2), nil})
		require.Len(t, records, 1)
		require.Greater(t, records[0].Due, hlc.Timestamp(0).AddMillis(until))
		require.LessOrEqual(t, records[0].Due, hlc.Timestamp(0).AddMillis(until).Add(windowWidth))
	}
}

func TestBundlesAndWindowsAreBounded(t *testing.T) {
	s := newStore(t, 1<<30)
	large := make([]byte, maxBundleBytes/2-100)
	records := s.write(outcome{"k", 1, idOf(1), large}, outcome{"k", 1, idOf(2), large}, outcome{"k", 1, idOf(3), large})
	require.Len(t, records, 2)

	for n := 0; n < maxWindowOutcomes; n += 1024 {
		entry := make([]outcome, 1024)
		for i := range entry {
			entry[i] = outcome{"other", 1, idOf(n + i), nil}
		}
		require.Len(t, s.write(entry...), 1)
	}
	require.Len(t, s.write(outcome{"other", 1, idOf(-1), nil}, outcome{"other", 1, idOf(-2), nil}), 2)
}

// A leaseholder must read the bundles of others, however many they are.
func TestReadingIsBounded(t *testing.T) {
	s := newStore(t, 1<<30)
	for n := range 100 {
		s.write(outcome{fmt.Sprint(n), 1, idOf(1), []byte("1")}, outcome{fmt.Sprint(n), 1, idOf(2), nil})
	}

	const limit = 1000
	s.Index = NewIndex(&Budget{Limit: limit})
	for n := range 100 {
		require.Equal(t, "1", string(s.find(outcome{fmt.Sprint(n), 1, idOf(1), nil})))
		require.Less(t, s.budget.Used(), int64(2*limit+2*windowBytes))
	}
}

func FuzzBundle(f *testing.F) {
	f.Add(appendOutcome(nil, &keyrecord.Record{ID: idOf(1), Body: []byte("body")}))
	f.Add([]byte{16, 1})
	f.Fuzz(func(t *testing.T, body []byte) {
		size := 0
		err := eachOutcome(&keyrecord.Record{Body: body}, func(id, body []byte) { size += 2 + len(id) + len(body) })
		require.True(t, err != nil || size <= len(body))
	})
}
