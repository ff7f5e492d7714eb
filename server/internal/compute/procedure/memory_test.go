package procedure

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/share"
)

// Rule T26: a run that does not fit beside others can be retried, and one that can never fit fails.
func TestAccountsShareAPool(t *testing.T) {
	const size = 10_000
	pool, value := memoryPool("bytes", size), make([]byte, size/2)
	a, b := &Account{pool: pool, limit: size}, &Account{pool: pool, limit: size}
	require.NoError(t, a.charge(nil, value))
	require.ErrorAs(t, b.charge(nil, value), new(*api.OverloadedError))
	require.ErrorAs(t, a.charge(nil, value), new(*api.LimitError))
	other := &Account{pool: pool, by: share.Claimant{Owner: "other"}, limit: size}
	require.NoError(t, other.charge(nil, value), "rule U24: another user has room")
	other.Release()
	a.Release()
	require.NoError(t, b.charge(nil, value))
	b.Release()
	require.Zero(t, pool.Total())
}
