package warning

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMerge(t *testing.T) {
	require.Equal(t, []string{"b", "a"}, Merge([]string{"b"}, "a", "b", "a"))
	require.Len(t, Merge(nil, strings.Split("abcdefghijklmnop", "")...), limit)
}

func TestPublic(t *testing.T) {
	require.Equal(t, []string{Clock}, Public([]string{"in some records, n is not of type i64", Clock}))
}
