//go:build integration

package goclient

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/udf"
)

// functionsOnKeys are "append", which appends its argument to each key of the call and returns these, "join", which returns their
// values, and "then", which writes the last key and then does what its argument says.
func functionsOnKeys() []udf.Function {
	return []udf.Function{
		udf.ReadWrite("append", func(_ context.Context, tx udf.Tx, tail []byte) ([][]byte, error) {
			for _, key := range tx.Call().Keys {
				value, _, _ := tx.Get(key) // an error ends the call
				_ = tx.PutTTL(key, append(bytes.Clone(value), tail...), udf.KeepTTL)
			}
			return tx.Call().Keys, nil
		}),
		udf.ReadOnly("join", func(_ context.Context, r udf.Reader, _ any) (string, error) {
			values, err := r.GetMany(r.Call().Keys)
			return string(bytes.Join(values, []byte(","))), err
		}),
		udf.ReadWrite("then", func(_ context.Context, tx udf.Tx, what string) (any, error) {
			last := tx.Call().Keys[len(tx.Call().Keys)-1]
			_ = tx.Put(last, []byte("written"))
			switch what {
			case "fail":
				return nil, udf.Error(7, "refused")
			case "stray":
				return nil, tx.Put([]byte("other"), nil)
			case "scan":
				for _, err := range tx.Scan(udf.Span{}) {
					return nil, err
				}
			}
			return nil, tx.Delete(last)
		}),
	}
}

var (
	appendToKeys = client.NewFunc[[]byte, [][]byte]("append")
	joinKeys     = client.NewFunc[any, string]("join")
	writeAndThen = client.NewFunc[string, any]("then")
)

func TestFunctionOnKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t, functionsOnKeys()...)
		for name, o := range map[string]client.KeyspaceOptions{
			"one-range": {},
			"ranges":    {SplitAt: keysOf("g", "p")},
			"hashed":    {Partition: client.PartitionHash, SplitInto: 4},
		} {
			simnet.Step(t, name, func(t *testing.T) {
				require.NoError(t, n.CreateKeyspace(ctx, name, o))
				ks, named := n.Keyspace(name), keysOf("k", "x", "a", "x", "y")
				must(ks.Put(ctx, []byte("y"), []byte("0"), client.TTL(time.Hour)))
				expires := must(ks.Get(ctx, []byte("y"))).Expires
				once := client.WithRequestID(must(n.NewRequestID(ctx)))
				for range 2 {
					require.Equal(t, named, must(appendToKeys.Call(ctx, ks.Keys(named...), []byte("1"), once)))
				}
				want := map[string]string{"a": "1", "k": "1", "x": "11", "y": "01"}
				require.Equal(t, want, recordsOf(t, ks))
				y := must(ks.Get(ctx, []byte("y")))
				require.Equal(t, expires, y.Expires)
				require.Equal(t, must(ks.Get(ctx, []byte("k"))).Timestamp, y.Timestamp)
				require.Equal(t, "01,,1", must(joinKeys.Call(ctx, ks.Keys(keysOf("y", "b", "k")...), nil)))

				two := ks.Keys(keysOf("a", "x")...)
				require.EqualValues(t, 7, errorAs[*client.FunctionError](t, second(writeAndThen.Call(ctx, two, "fail"))).Code)
				require.ErrorContains(t, second(writeAndThen.Call(ctx, two, "stray")), `the key "other" is not among those`)
				require.ErrorContains(t, second(writeAndThen.Call(ctx, two, "scan")), "can't scan")
				require.Equal(t, want, recordsOf(t, ks))
				must(writeAndThen.Call(ctx, &two, "delete"))
				require.NotContains(t, recordsOf(t, ks), "x")
			})
		}
	})
}

// Callers who name the same keys in opposite orders all get through (rule T4), and each key sees them in the same order.
func TestFunctionOnKeysHasNoConflicts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const callers, calls = 4, 10
		n := startTxNode(t, functionsOnKeys()...)
		ks := n.create("a", "m")
		var all sync.WaitGroup
		for i := range byte(callers) {
			all.Go(func() {
				named := keysOf("a", "x", "a")[i%2:][:2]
				for range calls {
					assert.NoError(t, second(appendToKeys.Call(ctx, ks.Keys(named...), []byte{'0' + i})))
				}
			})
		}
		all.Wait()
		records := recordsOf(t, ks)
		require.Len(t, records["a"], callers*calls)
		require.Equal(t, records["a"], records["x"])
	})
}

func TestFunctionOnKeysLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t, functionsOnKeys()...)
		ks := n.create("a", "00001", "00030")
		call := func(names []string, tail int, opts ...client.CallOption) error {
			return second(appendToKeys.Call(ctx, ks.Keys(keysOf(names...)...), make([]byte, tail), opts...))
		}
		requireLimit(t, call(numbered(client.MaxCallKeys+1, 5), 1), client.MaxCallKeys)
		requireLimit(t, call([]string{"a", numbered(1, keys.MaxKeyLen+1)[0]}, 1), keys.MaxKeyLen)
		requireLimit(t, call(numbered(2, 5), keys.MaxValueLen+1), keys.MaxValueLen)
		errorAs[*client.LimitError](t, call(numbered(4, 5), keys.MaxValueLen))
		for _, err := range []error{
			call(nil, 1),
			call([]string{"a", ""}, 1),
			call([]string{"a"}, 1, client.Optimistic()),
			second(appendToKeys.Call(ctx, client.Keys{}, nil)),
			second(appendToKeys.Call(ctx, (*client.Keys)(nil), nil)),
		} {
			errorAs[*client.InvalidArgumentError](t, err)
		}
		errorAs[*client.FunctionNotFoundError](t, second(client.NewFunc[any, any]("none").Call(ctx, ks.Keys(keysOf("0", "x")...), nil)))
		require.Empty(t, recordsOf(t, ks))

		require.NoError(t, call(numbered(client.MaxCallKeys, keys.MaxKeyLen), 1))
		require.NoError(t, call(numbered(3, 5), keys.MaxValueLen))
		require.Len(t, recordsOf(t, ks), client.MaxCallKeys+3)
	})
}
