package features

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestARustGuestWritesToTwoRanges(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.register("transfer", "examples/guests/rust/transfer.wasm")
		ks := w.Keyspace(t, "accounts/m")
		ann := []byte("accounts/ann")
		zoe := []byte("accounts/zoe")
		for _, key := range [][]byte{ann, zoe} {
			_, err := ks.Put(w.ctx, key, []byte("10"))
			require.NoError(t, err)
		}
		transfer := client.NewFunc[string, string]("transfer", client.Raw)
		balances, err := transfer.Call(w.ctx, ks.Keys(ann, zoe), "7")
		require.NoError(t, err)
		require.Equal(t, "3 17", balances)
		_, err = transfer.Call(w.ctx, ks.Keys(ann, zoe), "7")
		require.ErrorContains(t, err, "there is not enough in the account")
		require.Equal(t, []string{"accounts/ann=3", "accounts/zoe=17"}, w.records(ks))
	})
}

func TestTheSandboxLimitsFuelAndMemory(t *testing.T) {
	const (
		spin          = "s"
		takeAllMemory = "m"
		pageSize      = 64 << 10
	)
	inWorld(t, func(t *testing.T, w *world) {
		w.register("writer", "udf/wasm/testdata/hostile.wasm")
		f, key := client.NewFunc[string, []byte]("writer", client.Raw), w.ks.Key([]byte("a"))

		_, err := f.Call(w.ctx, key, spin)
		var exhausted *client.FuelError
		require.ErrorAs(t, err, &exhausted)
		require.Positive(t, exhausted.Limit, "the limit of instructions must stop the guest, rather than that of time")

		pages, err := f.Call(w.ctx, key, takeAllMemory)
		require.NoError(t, err)
		require.EqualValues(t, 16<<20, binary.LittleEndian.Uint64(pages)*pageSize, "the default limit")
		w.put("the range still takes writes")
	})
}
