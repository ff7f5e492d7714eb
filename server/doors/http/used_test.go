package httpdoor

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestUsedIDsAreBounded: the door remembers the last ids, and forgets older ones.
func TestUsedIDsAreBounded(t *testing.T) {
	var ids []client.RequestID
	u := newUsedIDs(10)
	for i := range 100 {
		id, err := client.ParseRequestID(fmt.Sprintf("%048x", i+1))
		require.NoError(t, err)
		ids = append(ids, id)
		_, err = u.claim(id, "", [][]byte{[]byte("a"), []byte("b")})
		require.NoError(t, err)
		require.LessOrEqual(t, len(u.mu.young)+len(u.mu.old), 20)
		for _, recent := range ids[max(0, i-9):] {
			_, err = u.claim(recent, "", [][]byte{[]byte("ab"), nil})
			require.ErrorIs(t, err, errReused)
		}
	}
}
