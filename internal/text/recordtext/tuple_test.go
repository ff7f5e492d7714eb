package recordtext

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/tuple"
)

func TestOrdinaryKeysAreNotTuples(t *testing.T) {
	// The first ones are valid encodings of a time, a float, an integer, a UUID, and null and booleans.
	for _, key := range []string{"0123456789012", "(abcdefg)", " 12345678", "8abcdefghijklmnop", "\x01\x02\x03", "", "Aacme", "\x00\x00\x00\x07", "\xff"} {
		text, likely := Tuple([]byte(key))
		require.Empty(t, text, "%q", key)
		require.False(t, likely)
	}
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int{8, 9, 13, 16, 20, 32} {
		key, mistaken := make([]byte, size), 0
		for range 20_000 {
			_, _ = random.Read(key)
			if _, likely := Tuple(key); likely {
				mistaken++
			}
		}
		require.Less(t, mistaken, 20, "random keys of %d bytes", size)
	}
	require.Equal(t, `("acme", 1e+100)`, Readable(tuple.MustPack("acme", 1e100)))
	require.Equal(t, `(7)`, Readable(tuple.MustPack(7)))
}
