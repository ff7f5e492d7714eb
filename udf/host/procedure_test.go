package host

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
)

func TestUsageRefusesAnUnknownKindOfAccess(t *testing.T) {
	require.ErrorIs(t, new(usageHooks).After(new(fulltx.Access), nil), fulltx.ErrUnknownKind)
}

// logFinder is a procedure without a guard that looks for the undo log of its transaction.
type logFinder struct {
	udf.Runnable
	found *undolog.Log
}

func (f *logFinder) CallProcedure(_ context.Context, tx txn.Tx, _ udf.Info, _ udf.Codec, _ []byte) (udf.Outcome, error) {
	f.found = undolog.Of(tx)
	return udf.Outcome{}, nil
}

// A transaction has a log in the client's loop but not in a sequencer, and a procedure must behave alike in both.
func TestProcedureDoesNotSeeTheUndoLogOfItsHost(t *testing.T) {
	f := &logFinder{Runnable: udf.Procedure("p", func(context.Context, txn.Tx, int) (int, error) { return 0, nil }).(udf.Runnable)}
	_, err := (&Procedure{Function: f}).Run(t.Context(), memstore.Keyspaces{}.Begin())
	require.NoError(t, err)
	require.Nil(t, f.found)
}
