package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host/hosttest"
	"github.com/locuskv/locus/udf/wasm"
)

func TestGroupTx(t *testing.T) {
	hashed := keys.Layout{ID: 3, Partition: keys.PartitionHash, Group: keys.GroupRule{Delimiter: '/', Depth: 1}}
	for name, l := range map[string]keys.Layout{"range": {ID: 2, Group: hashed.Group}, "hash": hashed} {
		t.Run(name, func(t *testing.T) {
			tx := &hosttest.Store{Data: map[string]string{}}
			put := func(user string) { tx.Data[string(l.Encode([]byte(user)))] = user }
			for _, k := range []string{"a/1", "a/2", "a/3", "b/1"} {
				put(k)
			}
			g := &groupTx{Store: tx, Layout: l, group: l.GroupSpanOf(l.Encode([]byte("a/1")))}
			scan := func(start, end string) string {
				var got [][]byte
				require.NoError(t, g.Scan(udf.Span{Start: []byte(start), End: []byte(end)}, func(b []byte) bool {
					r := packed.NewReader(b)
					for r.Next() {
						got = append(got, bytes.Clone(r.Key()))
					}
					require.NoError(t, r.Err())
					return true
				}))
				return string(bytes.Join(got, []byte(" ")))
			}
			require.Equal(t, "a/1 a/2 a/3", scan("", ""), "a scan without bounds returns the whole group")
			require.Equal(t, "a/2 a/3", scan("a/2", ""))
			require.Equal(t, "a/1", scan("a/", "a/2"))
			require.Equal(t, "", scan("b/", "c"))

			v, found, err := g.Get([]byte("a/2"))
			require.NoError(t, err)
			require.True(t, found)
			require.Equal(t, "a/2", string(v))
			_, _, err = g.Get([]byte("b/1"))
			require.ErrorIs(t, err, api.ErrNotOneGroup)
			require.ErrorIs(t, g.Delete([]byte("b/1")), api.ErrNotOneGroup)
			require.ErrorIs(t, g.Put([]byte("b/1"), nil, 0), api.ErrNotOneGroup)
			require.ErrorIs(t, g.Put(nil, nil, 0), keys.ErrEmptyKey)
			var limit *keys.LimitError
			require.ErrorAs(t, g.Put([]byte("a/x"), make([]byte, keys.MaxValueLen+1), 0), &limit)
			for _, over := range []time.Duration{-1, -time.Millisecond, -2 * time.Millisecond, -time.Second} {
				require.Error(t, g.Put([]byte("a/x"), nil, over), "a time that has run out must not mean never, nor udf.KeepTTL")
			}
			require.NoError(t, g.Put([]byte("a/x"), []byte("v"), time.Nanosecond))
			require.Equal(t, int64(1), tx.TTLs[string(l.Encode([]byte("a/x")))], "less than a millisecond must not become 0, which means never")
			require.NoError(t, g.Put([]byte("a/x"), []byte("v"), 1500*time.Microsecond))
			require.Equal(t, int64(2), tx.TTLs[string(l.Encode([]byte("a/x")))], "rounded up, as udf.Tx says")
		})
	}
}

// endless returns a function on a key that runs until its context ends, and then returns the context's error, wrapped.
func endless(t *testing.T) udf.Runnable {
	t.Helper()
	r, err := udf.NewRegistry(udf.ReadWrite("endless", func(ctx context.Context, _ udf.Tx, _ int) (int, error) {
		<-ctx.Done()
		return 0, fmt.Errorf("waiting: %w", ctx.Err())
	}))
	require.NoError(t, err)
	f, ok := r.Lookup("endless")
	require.True(t, ok)
	return f
}

func newCall(f udf.Runnable) *Call {
	l := keys.Layout{ID: 2}
	return &Call{Function: f, Store: &hosttest.Store{Data: map[string]string{}}, Layout: l, Key: l.Encode([]byte("a")), Codec: f.Codec()}
}

// TestNativeTimeLimit: a native function that returns the error of its context after its limit has failed at the limit.
// If the caller got the context's error, it would call the function again and again.
func TestNativeTimeLimit(t *testing.T) {
	_, err := newCall(endless(t)).Run(context.Background())
	require.Equal(t, &api.FuelError{Function: "endless", Bound: callLimit}, err)

	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	_, err = newCall(endless(t)).Run(ctx)
	require.Equal(t, context.DeadlineExceeded, err, "the caller's own deadline is not the function's limit")
}

// TestGuestTimeLimit: a guest in optimistic mode has one time limit, its own, which begins when the guest does. With a
// second one of the same length beside it, a guest that reached its limit was often run again.
func TestGuestTimeLimit(t *testing.T) {
	const limit = 300 * time.Millisecond
	r, err := wasm.NewRuntime(wasm.Options{Workers: 1, OptimisticFuel: 1 << 60, OptimisticTimeout: limit})
	require.NoError(t, err)
	defer r.Close()
	module, err := os.ReadFile("../wasm/testdata/hostile.wasm")
	require.NoError(t, err)
	f, err := r.Compile(context.Background(), "pure", module)
	require.NoError(t, err)
	defer f.Close()
	ended := make(chan error)
	for range 2 {
		go func() {
			c := newCall(f)
			c.Argument, c.Optimistic = []byte("s"), true // an endless loop
			_, err := c.Run(context.Background())
			if _, second := c.Log.Deadline(); second {
				err = errors.New("the call has a second time limit")
			}
			ended <- err
		}()
	}
	for range 2 {
		require.Equal(t, &api.FuelError{Function: "pure", Bound: limit}, <-ended)
	}
}
