package queuefmt

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReceipt(t *testing.T) {
	id := ID{1, 2, 15: 3}
	text := FormatReceipt(id, math.MaxUint64-1)
	gotID, token, err := ParseReceipt(text)
	require.NoError(t, err)
	require.Equal(t, id, gotID)
	require.Equal(t, uint64(math.MaxUint64-1), token)
	for _, bad := range []string{"", id.String(), text + "00", "x" + text[1:]} {
		_, _, err := ParseReceipt(bad)
		require.ErrorContains(t, err, "is not a receipt", bad)
	}
}
