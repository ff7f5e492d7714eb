package clientcore

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

var errNoShare = &api.OverloadedError{What: "the client's share", RetryAfter: 100 * time.Millisecond}

func (b *bench) putBulk(writes int) {
	for i := range writes {
		req := put(modelKey(1))
		req.Bulk = true
		_, err := b.core.Submit(b.now, Op{Request: req, Deadline: b.now + time.Minute, Tag: i})
		require.NoError(b.t, err)
	}
	b.take()
}

// The range admits only eight numbers above the floor, as it does for a client without a share. If every refused write
// takes its whole pause, each pause lets eight writes through, and all others are refused again.
func TestRefusedBulkWritesFollowTheFloor(t *testing.T) {
	const writes = 1000
	for _, refusalsFirst := range []bool{false, true} {
		b := newBench(t)
		b.putBulk(writes)
		pauses, refusals := 0, 0
		for len(b.done) < writes {
			round := b.sends
			b.sends = nil
			if len(round) == 0 {
				pauses++
				b.pass(250 * time.Millisecond)
				b.take()
			}
			if refusalsFirst {
				slices.Reverse(round)
			}
			for _, s := range round {
				require.True(t, s.Request.Bulk, "retries keep the hint")
				if p := s.Request.Session; p.Number < p.Floor+8 {
					b.answer(s.Request, nil)
				} else {
					refusals++
					b.answer(s.Request, errNoShare)
				}
			}
		}
		t.Logf("%d pauses, %d refusals", pauses, refusals)
		require.Zero(t, pauses)
		require.Less(t, refusals, 3*writes)
		for _, d := range b.done {
			require.NoError(t, d.Err)
		}
		require.Empty(t, b.core.short.sessions[0].paused)
	}
}

// The refusal is reported at once, and a range that has accepted nothing gets the pause that it asked for.
func TestBulkWritesPauseWithoutProgress(t *testing.T) {
	b := newBench(t)
	b.putBulk(1)
	refusal := &locuspb.Response{Id: b.next().Id, Error: api.ToProto(errNoShare)}
	b.core.Deliver(b.now, &locuspb.BatchResponse{Responses: []*locuspb.Response{refusal}})
	var e Effects
	b.core.Take(&e)
	require.Equal(t, []any{0}, e.Overloaded)
	require.Empty(t, e.Sends)
	refused := b.now
	b.next()
	require.Equal(t, errNoShare.RetryAfter, b.now-refused)
}
