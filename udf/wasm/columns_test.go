package wasm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/columns"
)

// blockOf returns a packed batch as the scan cache would pass it to a function.
func blockOf(t testing.TB, c columns.Consumer, batch []byte) *columns.Block {
	needs, ok := c.Needs()
	require.True(t, ok)
	b := columns.NewBuilder(needs.Fields)
	require.NoError(t, b.Add(batch))
	return &columns.Block{Len: b.Len(), Columns: b.Finish(), Load: func() ([]byte, error) { return batch, nil }}
}
