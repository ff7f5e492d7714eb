package queuefmt

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

// agreesWithBinary checks that a record is read and written as earlier releases do it, with package binary.
func agreesWithBinary[R Record](t *testing.T, fields []byte) {
	var want R
	n, short := binary.Decode(fields, binary.BigEndian, &want)
	got, rest, err := Decode[R](append([]byte{format}, fields...))
	require.Equal(t, want, got)
	require.Equal(t, short != nil, err != nil)
	if err != nil {
		return
	}
	require.Equal(t, fields[n:], rest)

	encoded, err := binary.Append([]byte{format}, binary.BigEndian, want)
	require.NoError(t, err)
	require.Equal(t, append(encoded, rest...), Encode(got, rest))
}

func FuzzRecords(f *testing.F) {
	var counting []byte
	for i := range byte(50) {
		counting = append(counting, 200+i)
		f.Add(counting)
	}
	for i := range counting { // the flags differ
		f.Add(append(append(counting[:i:i], 0), counting[i:]...))
	}
	f.Fuzz(func(t *testing.T, fields []byte) {
		agreesWithBinary[State](t, fields)
		agreesWithBinary[Incoming](t, fields)
		agreesWithBinary[Ready](t, fields)
		agreesWithBinary[Timer](t, fields)
		agreesWithBinary[Dead](t, fields)
		agreesWithBinary[Request](t, fields)
		agreesWithBinary[Response](t, fields)
	})
}
