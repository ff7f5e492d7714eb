package udf_test

import (
	"context"
	"encoding/json"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/udf"
)

// FuzzChangeJSON: AppendJSON gives the bytes of encoding/json, and a function gets the change back. Each bit of shape makes a
// field nil or true.
func FuzzChangeJSON(f *testing.F) {
	for shape := range byte(64) {
		f.Add([]byte("k"), []byte("\xfb\xff<"), []byte("ab"), uint64(math.MaxUint64), uint64(7), shape)
		f.Add([]byte{}, []byte{}, []byte{}, uint64(0), uint64(0), shape)
	}
	f.Fuzz(func(t *testing.T, key, value, previous []byte, timestamp, expires uint64, shape byte) {
		c := udf.Change{
			Key: key, Value: value, Previous: previous, Timestamp: udf.Timestamp(timestamp), Expires: udf.Timestamp(expires),
			Deleted: shape&8 != 0, Retried: shape&16 != 0, Truncated: shape&32 != 0,
		}
		for i, field := range []*[]byte{&c.Key, &c.Value, &c.Previous} {
			if shape>>i&1 != 0 {
				*field = nil
			}
		}
		want, err := json.Marshal(c)
		require.NoError(t, err)
		require.Equal(t, "before"+string(want), string(c.AppendJSON([]byte("before"))))

		var got udf.Change
		keep := runnable(t, udf.Pure("keep", func(_ context.Context, in udf.Change) (any, error) { got = in; return nil, nil }))
		_, err = keep.CallPure(ctx, udf.CodecJSON, want)
		require.NoError(t, err)
		require.Equal(t, c, got)
	})
}

func TestChangeJSONDoesNotAllocate(t *testing.T) {
	c, buf := udf.Change{Key: []byte("k"), Value: make([]byte, 100), Timestamp: 1 << 60}, make([]byte, 0, 256)
	require.Zero(t, testing.AllocsPerRun(10, func() { buf = c.AppendJSON(buf[:0]) }))
}
