package spelling

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDistance(t *testing.T) {
	for pair, want := range map[[2]string]int{
		{"", ""}: 0, {"", "ab"}: 2, {"list", "list"}: 0, {"lsit", "list"}: 1, {"lit", "list"}: 1, {"kitten", "sitting"}: 3, {"ü", "u"}: 1,
	} {
		require.Equal(t, want, Distance(pair[0], pair[1]), "%q", pair)
		require.Equal(t, want, Distance(pair[1], pair[0]), "%q", pair)
	}
}
