package udf

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/structures/fulltx"
)

var _ map[ProcedureGuard]bool // the type must stay comparable

func TestProcedureGuardRefusesAnUnknownKindOfAccess(t *testing.T) {
	g := new(guardHooks)
	g.tx = fulltx.Wrap(nil, g)
	g.wrapper = &g.tx
	err := g.Before(new(fulltx.Access))
	require.ErrorIs(t, err, fulltx.ErrUnknownKind)
	require.ErrorIs(t, g.End(), fulltx.ErrUnknownKind)
}
