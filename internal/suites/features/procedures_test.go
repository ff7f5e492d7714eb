package features

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestAProcedureCommitsAllOrNothing(t *testing.T) {
	transfer := udf.Procedure("transfer", func(_ context.Context, tx txn.Tx, amount int64) (any, error) {
		if err := errors.Join(tx.Add("data", []byte("a"), -amount), tx.Add("data", []byte("z"), amount)); err != nil {
			return nil, err
		}
		left, _, err := tx.Get("data", []byte("a"))
		if err == nil && left[0] == '-' {
			err = udf.Error(1, "overdrawn")
		}
		return nil, err
	}, udf.Keyspaces("data"))
	inWorld(t, func(t *testing.T, w *world) {
		call := func(int) error {
			_, err := client.NewFunc[int64, any]("transfer").Call(w.ctx, w.ks.Home([]byte("a")), 30)
			return err
		}
		w.put("100")
		require.NoError(t, parallel.All(3, call))
		w.crashLeaseholder()
		require.ErrorContains(t, call(0), "overdrawn")
		require.Equal(t, []string{"a=10", "z=190"}, w.records(w.ks))
	}, transfer)
}
