//go:build integration

package table_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/goguest"
)

func TestWebAssemblyProcedure(t *testing.T) {
	db, _ := start(t)
	_, err := db.RegisterFunction(ctx, "wasm", goguest.Module(t, "table/testdata/guest"))
	require.NoError(t, err)
	testProcedure(t, db, "wasm")
}
