package colbatch

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/udf/internal/shape"
)

// TestLayout checks the example in docs/reference/abi.md. Its rows are a slice of a block, whose other strings must not
// reach the function.
func TestLayout(t *testing.T) {
	s := NewSchema([]shape.Column{{Type: shape.TypeString, Path: []string{"s"}}}, shape.Access{})
	b := columns.NewBuilder(s.fields)
	for _, value := range []string{`{"s":"secret"}`, `{"s":"hi"}`, `{"s":5}`} {
		b.AddRecord(nil, []byte(value))
	}
	var got string
	require.NoError(t, s.Block(nil, &columns.Block{Len: 2, Columns: []*columns.Column{b.Finish()[0].Slice(1, 3)}}, func(input []byte) error {
		got = hex.EncodeToString(input)
		return nil
	}))
	const want = "02000000 01000000  38000000 20000000 28000000 02000000  6869000000000000  01000000 00000000" +
		"18000000 18000000 1a000000 00000000  0102"
	require.Equal(t, strings.ReplaceAll(want, " ", ""), got)
}
