package procedure

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"github.com/locuskv/locus/api"
)

// Rule T26: a run that does not fit beside others can be retried, and one that can never fit fails.
func TestAccountsShareAPool(t *testing.T) {
	const size = 10_000
	pool, value := semaphore.NewWeighted(size), make([]byte, size/2)
	a, b := &account{pool: pool, limit: size}, &account{pool: pool, limit: size}
	require.NoError(t, a.charge(nil, value))
	require.ErrorAs(t, b.charge(nil, value), new(*api.OverloadedError))
	require.ErrorAs(t, a.charge(nil, value), new(*api.LimitError))
	a.release()
	require.NoError(t, b.charge(nil, value))
	b.release()
	require.True(t, pool.TryAcquire(size))
}
