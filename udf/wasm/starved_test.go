package wasm

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
)

// slowStore makes time pass for an instance during each read, by moving the beginning of its entry into the past.
type slowStore struct {
	*memstore.Store
	meter *fuelMeter
	takes time.Duration
	fuel  uint64
}

func (s slowStore) Get(key []byte) ([]byte, bool, error) {
	s.meter.checked, s.meter.deadline = s.meter.checked.Add(-s.takes), s.meter.deadline.Add(-s.takes)
	s.meter.charge(s.fuel)
	return s.Store.Get(key)
}

// TestStarvedGuest: a guest that reaches its time limit because of a few long pauses may be called again. One that has
// used the time itself, for instructions or for reads, has failed.
func TestStarvedGuest(t *testing.T) {
	const limit = time.Hour
	get := slices.Concat(i32Const(0), i32Const(1), i32Const(0), i32Const(0), callFirst, drop)
	g := calling(append(slices.Repeat(get, 50), i64Const(0)...), guestImport{"locus", "get", "iiii", "l"}).
		describe("locus 1\nfunction f read-write raw\n")
	f := compile(t, newRuntime(t, Options{MaxInstances: 1, WriteFuel: 1 << 60, WriteTimeout: limit}), "f", g.bytes())
	for name, c := range map[string]struct {
		takes time.Duration
		fuel  uint64
		want  api.Code
	}{
		"one pause":       {2 * limit, 0, api.CodeOverloaded},
		"several pauses":  {limit / 5, 0, api.CodeOverloaded},
		"many slow reads": {limit / 30, 0, api.CodeFuelExhausted},
		"much fuel":       {2 * limit, uint64(limit / compiledFuelTime), api.CodeFuelExhausted},
	} {
		s := slowStore{memstore.New(nil), &f.pool.idle[0].fuelMeter, c.takes, c.fuel}
		_, err := f.CallWrite(ctx, s, udf.Info{}, udf.CodecRaw, nil)
		require.Equal(t, c.want, api.CodeOf(err), "%s: %v", name, err)
		_, err = f.CallWrite(ctx, s.Store, udf.Info{}, udf.CodecRaw, nil)
		require.NoError(t, err, "the retry after %s", name)
	}
}
