package udf_test

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
)

// TestTextsOfResults: JSON would replace bytes that are not UTF-8, so that two keys look alike to the caller. A function
// that returns or emits such a text fails, also if it ignores the error of emit.
func TestTextsOfResults(t *testing.T) {
	const broken = `its text "\xff\x01" is not UTF-8, and JSON would replace bytes of it. Keep such bytes in a []byte`
	fails := func(err error) {
		t.Helper()
		var failed *api.FunctionError
		require.ErrorAs(t, err, &failed)
		require.ErrorContains(t, err, broken)
	}
	result := runnable(t, udf.Pure("f", func(_ context.Context, n int) (any, error) {
		return map[string]any{"keys": []string{"a\ufffd", string([]byte{0xff, byte(n)})[:1+n]}}, nil
	}))
	_, err := result.CallPure(ctx, udf.CodecJSON, []byte("1"))
	fails(err)

	for name, ignore := range map[string]bool{"returned": false, "ignored": true} {
		m, err := runnable(t, udf.Map("f", func(_ context.Context, _ any, b udf.Batch, emit func(string) error) error {
			for key := range b.All() {
				if err := emit(string(key)); err != nil && !ignore {
					return err
				}
			}
			return nil
		})).NewMapping(ctx, udf.CodecJSON, nil)
		require.NoError(t, err)
		defer m.Close()
		out, err := m.Map(ctx, packed.Append(nil, []byte("é\ufffd"), nil, 1, 0))
		require.NoError(t, err, name)
		require.Equal(t, "\"é\ufffd\"", string(out[0]))
		_, err = m.Map(ctx, packed.Append(packed.Append(nil, []byte("a"), nil, 1, 0), []byte("\xff\x01"), nil, 1, 0))
		fails(err)
	}
}

// TestTextsOfArguments: bytes in a caller's JSON that are not UTF-8 are refused where a text would lose them, and kept
// where the function takes the JSON itself.
func TestTextsOfArguments(t *testing.T) {
	text := runnable(t, udf.Pure("f", func(_ context.Context, s string) (int, error) { return len(s), nil }))
	_, err := text.CallPure(ctx, udf.CodecJSON, []byte("\"caf\xe9\""))
	var invalid *api.InvalidArgumentError
	require.ErrorAs(t, err, &invalid)
	require.ErrorContains(t, err, "not UTF-8")
	out, err := text.CallPure(ctx, udf.CodecJSON, []byte(`"caf\ufffd"`))
	require.NoError(t, err)
	require.Equal(t, "6", string(out.Result))

	same := runnable(t, udf.Pure("f", func(_ context.Context, m json.RawMessage) (int, error) { return len(m), nil }))
	out, err = same.CallPure(ctx, udf.CodecJSON, []byte("\"caf\xe9\""))
	require.NoError(t, err)
	require.Equal(t, "6", string(out.Result))
}
