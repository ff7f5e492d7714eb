package lockqueue

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStoredForm(t *testing.T) {
	var q Queue
	q.Apply(Request{Op: Join, Ticket: Ticket{"ann", 1}, TTL: time.Millisecond, Value: []byte("x")}, 5)
	q.Apply(Request{Op: Join, Ticket: Ticket{"bo", 300}, TTL: time.Millisecond}, 6)
	q.Entries[0].Expires, q.Entries[1].Expires = 7, 8
	const stored = "\x01\x05" + "\x03ann\x01\x07\x01x" + "\x02bo\xac\x02\x08\x00"
	require.Equal(t, stored, string(q.Encode()))
	decoded, err := Decode([]byte(stored))
	require.NoError(t, err)
	require.Equal(t, q, decoded)

	for _, record := range []string{`{"a":1}`, "\x01", stored[:len(stored)-1], stored[:4]} {
		_, err := Decode([]byte(record))
		require.ErrorIs(t, err, errMalformed, "%q", record)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\x01\x05\x03ann\x01\x07\x01x"))
	f.Fuzz(func(t *testing.T, record []byte) {
		if q, err := Decode(record); err == nil && len(record) > 0 {
			again, err := Decode(q.Encode())
			require.NoError(t, err)
			require.Equal(t, q, again)
		}
	})
}
