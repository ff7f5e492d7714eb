package queuefmt

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadyRecords(t *testing.T) {
	ready := Ready{ID: ID{1}, Deliveries: 2}
	for _, c := range []struct {
		inline      string
		since, want int64
	}{
		{"", 900, 0}, {"", 400, 400}, {"x", 900, 900}, {"12345678", 400, 400},
		{string(make([]byte, maxInlineLen)), 400, 400},
	} {
		record := EncodeReady(Job{ready, []byte(c.inline)}, c.since, 900)
		job, since, err := DecodeReady(record)
		require.NoError(t, err)
		require.Equal(t, []any{ready, c.inline, c.want}, []any{job.Ready, string(job.Inline), since})

		// Clients and guests of all releases make this test before they acknowledge a job.
		_, owns := DeliveryOf(ready.ID, record)
		require.False(t, owns)
	}
}

func TestHasInlinePayload(t *testing.T) {
	id := ID{1}
	timer := Timer{Ready: Ready{ID: id}, Due: 5, Token: 1 << 52}
	for _, keys := range []Keys{KeysOf("a/b"), KeysInApp("mail")} {
		for _, inline := range [][]byte{nil, []byte("x"), bytes.Repeat([]byte("x"), maxInlineLen)} {
			for key, value := range map[string][]byte{
				string(keys.Incoming(id)):         Encode(Incoming{ID: id}, inline),
				string(keys.Timer(timer.Due, id)): Encode(timer, inline),
				string(keys.Position(7)):          EncodeReady(Job{timer.Ready, inline}, 1, 2),
			} {
				require.Equal(t, inline != nil, HasInlinePayload([]byte(key), value), "%q", key)
				require.False(t, HasInlinePayload([]byte(key+"x"), value))
				require.False(t, HasInlinePayload([]byte(key), nil))
				require.False(t, HasInlinePayload([]byte(key), bytes.Repeat([]byte("text "), 20)))
			}
		}
		require.False(t, HasInlinePayload(keys.Dead(id), Encode(Dead{}, []byte("reason"))))
	}
}
