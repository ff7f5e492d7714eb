package parallel

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Quota[string]
		enter := func(key string) (func(), error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return q.Enter(ctx, key, 1)
		}
		first, err := enter("a")
		require.NoError(t, err)
		_, err = enter("a")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		other, err := enter("b")
		require.NoError(t, err)
		time.AfterFunc(time.Second, first)
		second, err := enter("a")
		require.NoError(t, err)
		second()
		other()
		require.Empty(t, q.keys)
	})
}
