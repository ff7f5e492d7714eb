package features

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestAViewSeesAcknowledgedWrites(t *testing.T) {
	pair := udf.View("pair", func(_ context.Context, r txn.Reader, other string) (string, error) {
		values, err := r.GetMany(txn.Key{Keyspace: "data", Key: []byte("a")}, txn.Key{Keyspace: "data", Key: []byte(other)})
		return fmt.Sprintf("%s", values), err
	}, udf.Keyspaces("data"))
	inWorld(t, func(t *testing.T, w *world) {
		f, home := client.NewFunc[string, string]("pair"), w.ks.Home([]byte("a"))
		w.put("1")
		w.crashLeaseholder()
		for _, target := range []client.Target{w.DB, home} {
			for _, other := range []string{"a", "z"} {
				w.put(other)
				got, err := f.Do(client.WithIdempotencyKey(w.ctx, "ignored"), target, other)
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint([]string{other, other}), got.Value)
				require.Contains(t, w.records(w.ks, client.AtTimestamp(got.Timestamp)), other+"="+other)
			}
		}

		_, err := f.Call(w.ctx, w.ks.Key([]byte("a")), "a")
		require.ErrorContains(t, err, "is a view")
		_, err = f.Later(w.ctx, home, "a")
		require.ErrorContains(t, err, "is a view")
		_, err = f.Apply(w.ctx, w.ks.All(), "a")
		require.ErrorContains(t, err, "is a view")
		_, err = w.DB.CreateTrigger(w.ctx, "pair", client.Trigger{On: w.ks.All(), Run: "pair"})
		require.ErrorContains(t, err, "is a view")
	}, pair)
}
