package frontier

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// written is a change of a key of one byte.
type written struct {
	key byte
	ts  uint64
}

const (
	firstKey, lastKey = 'a', 'h'
	begin, newest     = 5, 40
)

var whole = keys.Span{Start: []byte{firstKey}, End: []byte{lastKey + 1}}

// randomPage answers a request from a log, for a random first part of its span and of its time. Each key has an existing record.
func randomPage(rng *rand.Rand, log []written, r *locuspb.ChangesRequest) *locuspb.ChangesResponse {
	span := api.SpanFromProto(r.Span).Intersect(keys.Span{End: []byte{r.Span.Start[0] + 1 + byte(rng.IntN(10))}})
	page := &locuspb.ChangesResponse{Span: api.SpanToProto(span), To: r.From, Existing: r.Kind == locuspb.ChangesRequest_EXISTING}
	if !page.Existing {
		page.To = min(cmp.Or(r.UpTo, newest), r.From+1+rng.Uint64N(20))
	}
	for _, w := range log {
		if span.Contains([]byte{w.key}) && w.ts <= page.To && (page.Existing || w.ts > r.From) {
			page.Changes = append(page.Changes, &locuspb.Change{Key: []byte{w.key}, Timestamp: w.ts})
		}
	}
	return page
}

// A reader that stops anywhere in any page, and goes on from the encoded position, gets each change once and in order. With
// coarser positions it gets each at least once.
func TestReadersMissAndRepeatNothing(t *testing.T) {
	for seed := range uint64(300) {
		rng, coarse := rand.New(rand.NewPCG(seed, 1)), seed%3 == 0
		var log, got []written
		for ts := uint64(begin); ts <= newest; ts++ {
			for key := byte(firstKey); key <= lastKey; key++ {
				if ts == begin || rng.IntN(3) == 0 {
					log = append(log, written{key, ts})
				}
			}
		}
		f := Frontier{{Span: whole, Done: begin, Existing: true}}
		for pages := 0; f.Resolved() < newest; pages++ {
			require.Less(t, pages, 10_000, "seed %d: it does not advance", seed)
			page := randomPage(rng, log, f.Request())
			n := min(len(page.Changes), rng.IntN(2*len(page.Changes)+1))
			for _, c := range page.Changes[:n] {
				require.Greater(t, hlc.Timestamp(c.Timestamp), f.Resolved())
				got = append(got, written{c.Key[0], c.Timestamp})
			}
			before, old := slices.Clone(f), f
			var err error
			f, err = Decode(f.After(page, n).Encode())
			require.NoError(t, err)
			require.Equal(t, before, old, "After has modified the frontier")
			if coarse && rng.IntN(5) == 0 {
				f = f.Coarser()
			}
			require.Equal(t, whole, f.Span())
		}
		require.Len(t, f, 1)
		if coarse {
			require.Subset(t, got, log, "seed %d", seed)
			continue
		}
		byKey := func(a, b written) int { return cmp.Compare(a.key, b.key) }
		slices.SortStableFunc(got, byKey)
		slices.SortStableFunc(log, byKey)
		require.Equal(t, log, got, "seed %d", seed)
	}
}

func sealed(body []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(body), crc32.Checksum(body, castagnoli))
}

var sample = Frontier{{keys.Span{Start: []byte("a"), End: []byte("m")}, 7, true, false}, {keys.Span{Start: []byte("m")}, 9, false, false}}

// Users keep positions across releases, so the encoding is fixed.
func TestPositions(t *testing.T) {
	body := []byte("\x01\x01a" + "\x01\x00\x00\x00\x00\x00\x00\x00\x07\x01m" + "\x00\x00\x00\x00\x00\x00\x00\x00\x09\x00")
	position := sample.Encode()
	require.Equal(t, sealed(body), position)
	for i := range position {
		flipped := slices.Clone(position)
		flipped[i] ^= 4
		for _, damaged := range [][]byte{flipped, position[:i]} {
			_, err := Decode(damaged)
			require.ErrorIs(t, err, ErrDamaged)
		}
	}
	inCluster := sample.EncodeIn(Origin{Cluster: "id"})
	require.Equal(t, sealed(append([]byte("\x02\x02id"), body[1:]...)), inCluster)
	got, origin, _ := DecodeIn(inCluster)
	require.Equal(t, sample, got)
	require.Equal(t, Origin{Cluster: "id"}, origin)
	withTypes := sample.EncodeIn(typed)
	require.Equal(t, sealed(append([]byte("\x03\x02id\x02\x02at\x04time\x01u\x04uuid"), body[1:]...)), withTypes)
	got, origin, _ = DecodeIn(withTypes)
	require.Equal(t, sample, got)
	require.Equal(t, typed, origin)
	withExpiries := sample.EncodeIn(Origin{Cluster: "id", Expiries: true})
	require.Equal(t, sealed(append([]byte("\x04\x02id\x00"), body[1:]...)), withExpiries)
	got, origin, _ = DecodeIn(withExpiries)
	require.Equal(t, sample, got)
	require.True(t, origin.Expiries)
	body[0] = 5
	_, err := Decode(sealed(body))
	require.ErrorIs(t, err, ErrNewer)
}

var typed = Origin{Cluster: "id", Types: map[string]string{"u": "uuid", "at": "time"}}

// FuzzDecode adds the checksum itself, or no input would get past it.
func FuzzDecode(f *testing.F) {
	position := sample.EncodeIn(typed)
	for n := range len(position) - crc32.Size + 1 {
		f.Add(position[:n])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		got, err := Decode(sealed(body))
		if err != nil {
			return
		}
		for i, p := range got {
			require.False(t, p.Span.Empty() || p.Done == 0, "piece %d", i)
			if i > 0 {
				require.Equal(t, got[i-1].Span.End, p.Span.Start)
			}
		}
		again, err := Decode(got.Encode())
		require.NoError(t, err)
		require.Equal(t, got, again)
	})
}
