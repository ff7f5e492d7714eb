//go:build integration

package table_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/locustest"
)

func TestWebAssemblyProcedure(t *testing.T) {
	db := locustest.New(t).DB
	_, err := db.RegisterFunction(ctx, "wasm", goguest.Module(t, "table/testdata/guest"))
	require.NoError(t, err)
	testProcedure(t, db, "wasm")
}
