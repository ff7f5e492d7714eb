package lockqueue

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A restore and FLUSHDB treat the records of locks specially, so no other record may pass for one.
func TestIsRecord(t *testing.T) {
	var q Queue
	q.Apply(Request{Op: Join, Ticket: Ticket{Owner: "ann", Number: 1}, TTL: 1e9}, 100)
	queue, holder := string(q.Encode()), `{"owner":"ann","n":1,"token":100}`
	for _, name := range []string{"a", "", "a/b", "\xff é%"} {
		require.True(t, IsRecord(QueueKey(name), []byte(queue)), name)
		require.True(t, IsRecord(HolderKey(name), []byte(holder)), name)
		require.Equal(t, name, NameOf(HolderKey(name)))
	}
	for _, other := range [][2]string{
		{"lock/a/queue", ""}, {"lock/a/queue", "1"}, {"lock/a/queue", holder}, {"lock/a/holder", queue},
		{"lock/a/holder", `"ann"`}, {"lock/a/holder", `{}`}, {"lock/a/holder", `{"owner":"ann","n":1,"token":100,"x":1}`},
		{"lock/a/b/holder", holder}, {"lock/a b/holder", holder}, {"lock/holder", holder}, {"my/lock/a/holder", holder},
	} {
		require.False(t, IsRecord([]byte(other[0]), []byte(other[1])), other)
	}
}
