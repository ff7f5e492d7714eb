package authorize

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

func TestGrantsRefuseAnUnknownKindOfAccess(t *testing.T) {
	hooks := &grantHooks{s: scope{user: new(policy.User)}, last: policy.Keyspace{Name: "orders"}}
	next := &fulltx.Access{Kind: fulltx.ReadNext, Keyspace: "orders"}
	require.NoError(t, hooks.Before(next))
	require.ErrorIs(t, hooks.Before(&fulltx.Access{Keyspace: "orders"}), fulltx.ErrUnknownKind)
	require.ErrorIs(t, hooks.Before(next), fulltx.ErrUnknownKind, "the refusal also fails later accesses")
}
