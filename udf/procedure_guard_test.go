package udf

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/structures/fulltx"
)

func TestProcedureGuardRefusesAnUnknownKindOfAccess(t *testing.T) {
	g := NewProcedureGuard("p", new(Capabilities), nil, 0, 0)
	_, err := guardHooks{g}.Before(fulltx.Access{})
	require.ErrorIs(t, err, fulltx.ErrUnknownKind)
	require.ErrorIs(t, g.End(), fulltx.ErrUnknownKind)
}
