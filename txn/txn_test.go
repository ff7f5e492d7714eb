package txn

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrefix(t *testing.T) {
	for prefix, end := range map[string]string{"": "", "a": "b", "a/": "a0", "a\xff\xff": "b", "\xff": ""} {
		span := Prefix([]byte(prefix))
		require.Equal(t, []string{prefix, end}, []string{string(span.Start), string(span.End)})
	}
}
