//go:build integration

package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/udf"
)

// latin is text in Latin-1, which a library or a file may give to a function.
const latin = "the caf\xe9 is closed"

// readable is the form in which callers receive it.
const readable = `the caf\xe9 is closed`

// failing are functions of every kind that fail with text that is not UTF-8.
func failing() []udf.Function {
	bad := errors.New(latin)
	return []udf.Function{
		udf.Pure("pure", func(context.Context, int) (int, error) { return 0, bad }),
		udf.ReadOnly("read", func(context.Context, udf.Reader, int) (int, error) { return 0, bad }),
		udf.ReadWrite("write", func(context.Context, udf.Tx, int) (int, error) { return 0, bad }),
		udf.ReadWrite("coded", func(context.Context, udf.Tx, int) (int, error) { return 0, udf.Error(7, latin) }),
		udf.ReadWrite("panics", func(context.Context, udf.Tx, int) (int, error) { panic(bad) }),
		udf.Range("add", udf.Aggregate[int, int, int]{
			Init:   func(int) (int, error) { return 0, nil },
			Add:    func(context.Context, int, udf.Batch) (int, error) { return 0, bad },
			Merge:  func(a, b int) (int, error) { return a + b, nil },
			Result: func(a int) (int, error) { return a, nil },
		}),
		udf.Range("result", udf.Aggregate[int, int, int]{
			Init:   func(int) (int, error) { return 0, nil },
			Add:    func(_ context.Context, a int, b udf.Batch) (int, error) { return a + b.Len(), nil },
			Merge:  func(a, b int) (int, error) { return a + b, nil },
			Result: func(int) (int, error) { return 0, bad },
		}),
		udf.Map("map", func(context.Context, int, udf.Batch, func(int) error) error { return bad }),
	}
}

// TestErrorTextIsNotUTF8: an error of a function reaches its caller with its text, wherever the function runs and
// however often the call is repeated. If the text were not made valid, a session could not record the error of a
// repeated call, which would end the leaseholder, and range and map functions would return "error while marshaling".
func TestErrorTextIsNotUTF8(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := startNode(t, failing()...)
		ks := putRecords(t, db, 3)
		requireText := func(t *testing.T, err error) {
			t.Helper()
			var failed *client.FunctionError
			require.ErrorAs(t, err, &failed)
			require.Contains(t, failed.Message, readable)
		}
		for _, name := range []string{"read", "write", "coded", "panics"} {
			simnet.Step(t, name, func(t *testing.T) {
				f := client.NewFunc[int, int](name)
				id, err := db.NewRequestID(ctx)
				require.NoError(t, err)
				for range 3 { // the second call is a retry, whose error is recorded; the third is answered with the record
					_, err = f.Call(ctx, ks.Key([]byte("k00001")), 1, client.WithRequestID(id))
					requireText(t, err)
				}
				_, err = f.Call(ctx, ks.Key([]byte("k00001")), 1, client.Optimistic())
				requireText(t, err)
			})
		}
		simnet.Step(t, "pure", func(t *testing.T) {
			_, err := client.NewFunc[int, int]("pure").Call(ctx, db, 1)
			requireText(t, err)
		})
		for _, name := range []string{"add", "result"} {
			simnet.Step(t, name, func(t *testing.T) {
				_, err := client.NewRangeFunc[int, int](name).Run(ctx, ks.Prefix(nil), 1)
				requireText(t, err)
			})
		}
		simnet.Step(t, "map", func(t *testing.T) {
			var err error
			for _, e := range client.NewRangeFunc[int, int]("map").Stream(ctx, ks.Prefix(nil), 1) {
				err = e
			}
			requireText(t, err)
		})
	})
}

// TestNamesThatAreNotUTF8: a name that no message can carry is refused at once as an invalid argument, and the
// connection stays usable.
func TestNamesThatAreNotUTF8(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := startNode(t)
		ks := putRecords(t, db, 1)
		key := ks.Key([]byte("k00000"))
		for what, f := range map[string]func() error{
			"create": func() error { return db.CreateKeyspace(ctx, latin, client.KeyspaceOptions{}) },
			"drop":   func() error { return db.DropKeyspace(ctx, latin) },
			"get":    func() error { _, err := db.Keyspace(latin).Get(ctx, []byte("k")); return err },
			"run":    func() error { _, err := client.NewRangeFunc[int, int](latin).Run(ctx, ks.All(), 1); return err },
			"call":   func() error { _, err := client.NewFunc[int, int](latin).Call(ctx, key, 1); return err },
			"describe": func() error {
				_, err := db.DescribeFunction(ctx, latin)
				return err
			},
			"register": func() error { _, err := db.RegisterFunction(ctx, latin, []byte("x")); return err },
			"activate": func() error { _, err := db.ActivateFunction(ctx, latin, 1); return err },
			"remove":   func() error { _, err := db.RemoveFunction(ctx, latin); return err },
			"stats":    func() error { _, err := db.FunctionStats(ctx, latin); return err },
		} {
			var bad *client.InvalidArgumentError
			require.ErrorAs(t, f(), &bad, what)
		}
	})
}

// TestResultsTooLong: if a result is too long for a message, its call fails and has written nothing. If the result
// were sent, gRPC would end the stream that all requests of a client share, and the client would repeat the call
// until its deadline.
func TestResultsTooLong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		long := make([]byte, 17<<20)
		db := startNode(t,
			udf.Pure("pure", func(context.Context, []byte) ([]byte, error) { return long, nil }, udf.Raw()),
			udf.ReadWrite("write", func(_ context.Context, tx udf.Tx, _ []byte) ([]byte, error) {
				return long, tx.Put(tx.Call().Key, []byte("written"))
			}, udf.Raw()),
			udf.ReadWrite("fail", func(context.Context, udf.Tx, []byte) ([]byte, error) { return nil, errors.New(string(long)) }, udf.Raw()),
		)
		ks := putRecords(t, db, 1)
		var limit *client.LimitError
		_, err := client.NewFunc[[]byte, []byte]("pure", client.Raw).Call(ctx, db, nil)
		require.ErrorAs(t, err, &limit)
		_, err = client.NewFunc[[]byte, []byte]("write", client.Raw).Call(ctx, ks.Key([]byte("a")), nil)
		require.ErrorAs(t, err, &limit)
		_, err = ks.Get(ctx, []byte("a"))
		require.ErrorIs(t, err, client.ErrNotFound)
		var failed *client.FunctionError
		_, err = client.NewFunc[[]byte, []byte]("fail", client.Raw).Call(ctx, ks.Key([]byte("a")), nil)
		require.ErrorAs(t, err, &failed)
	})
}

// putRecords puts n records into the default keyspace, and returns the keyspace.
func putRecords(t *testing.T, db *client.DB, n int) *client.Keyspace {
	t.Helper()
	ks := db.Keyspace("default")
	for i := range n {
		_, err := ks.Put(t.Context(), fmt.Appendf(nil, "k%05d", i), make([]byte, 1<<10))
		require.NoError(t, err)
	}
	return ks
}
