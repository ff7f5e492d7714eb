package memstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf/internal/shape"
)

// TestBatches: the batches have the format of package packed.
func TestBatches(t *testing.T) {
	var want []byte
	want = packed.Append(want, []byte("a"), []byte("1"), 7, 0)
	want = packed.Append(want, []byte("b"), nil, 7, 0)
	want = packed.Append(want, []byte("c"), []byte("333"), 7, 1<<62)
	require.Equal(t, [][]byte{want}, New(map[string]string{"b": "", "a": "1", "c": "333"}).Batches(shape.Span{}))
}
