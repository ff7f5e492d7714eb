package callframe

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

// Clients in other languages depend on these bytes.
func TestLayout(t *testing.T) {
	message := make([]byte, PrefixLen)
	Stamp(message, 3, 1, 2)
	message = Frame{ID: 7, Status: 200, Head: []byte("h"), Body: []byte("bb")}.Append(message)
	const want = "0000000000000003" + "3ff0000000000000" + "4000000000000000" +
		"00000007" + "00c8" + "00000001" + "00000002" + "68" + "6262"
	require.Equal(t, want, hex.EncodeToString(message))
}

func FuzzCut(f *testing.F) {
	whole := Frame{ID: 1, Head: []byte("GET /v1/tables"), Body: []byte("{}")}.Append(nil)
	f.Add(whole)
	f.Add(whole[:len(whole)-1])
	f.Add(append(whole, whole[:3]...))
	f.Fuzz(func(t *testing.T, frames []byte) {
		first, rest, err := Cut(frames)
		if err != nil {
			require.ErrorIs(t, err, ErrMalformed)
			return
		}
		require.Equal(t, frames, append(first.Append(nil), rest...))
	})
}
