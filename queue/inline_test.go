//go:build integration

package queue_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	. "github.com/locuskv/locus/queue"
)

// A payload goes through every state of its job. The sizes lie on both sides of the limits of inline payloads.
func TestPayloadsFollowTheirJobs(t *testing.T) {
	for size, inline := range map[int]bool{0: false, 1: true, 8: true, 256: true, 257: false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, payload := t.Context(), strings.Repeat("x", size)
			q := open(t, Options{VisibilityTimeout: time.Minute, MaxDeliveries: 4})
			next := func(step string, isInline bool) *Job {
				job := claim(t, q)
				require.Equal(t, payload, string(job.Payload), step)
				id, _ := queuefmt.ParseID(job.ID)
				_, err := q.KS().Get(ctx, q.Keys().Payload(id))
				require.Equal(t, isInline, err == client.ErrNotFound, "%s: %v", step, err)
				return job
			}

			enqueue(t, q, payload, Delay(time.Second))
			requireCounts(t, q, Counts{Delayed: 1})
			require.NoError(t, next("after a delay", inline).Return(ctx))
			require.NoError(t, next("after a return", inline).Extend(ctx, time.Second))
			require.NoError(t, next("after an extended timeout", inline).Release(ctx, time.Second, ""))
			require.NoError(t, next("after a release with a delay", inline).Release(ctx, 0, ""))
			require.NoError(t, next("after a release", inline).Release(ctx, 0, "reason"))

			for letter, err := range q.DeadLetters(ctx) {
				require.NoError(t, err)
				require.Equal(t, []string{payload, "reason"}, []string{string(letter.Payload), letter.Reason})
				require.NoError(t, q.Retry(ctx, letter.ID))
			}
			requireCounts(t, q, Counts{Ready: 1})
			require.NoError(t, next("after a retry", false).Ack(ctx))

			enqueue(t, q, payload)
			keyed, err := q.TryClaim(client.WithIdempotencyKey(ctx, "claim"))
			require.NoError(t, err)
			require.Equal(t, payload, string(keyed.Payload))
			require.NoError(t, ackTx(t, q, keyed))

			enqueue(t, q, payload)
			require.NoError(t, Purge(ctx, q.DB(), "queues", "mail"))
			var left [][]byte
			for item, err := range q.KS().Scan(ctx, q.KS().Prefix([]byte(q.Keys()))) {
				require.NoError(t, err)
				left = append(left, item.Key)
			}
			require.Equal(t, [][]byte{q.Keys().Signal(), q.Keys().Opened(), q.Keys().State()}, left)
		})
	}
}

// Two nodes may choose the same token, so a delivery may overwrite the record of another one. That job must return
// after its timeout.
func TestAPayloadOutlivesItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{VisibilityTimeout: time.Second})
		enqueue(t, q, "small")
		_, err := q.KS().Put(t.Context(), q.Keys().Position(claim(t, q).Token), queuefmt.Delivery{}.Encode())
		require.NoError(t, err)

		job, err := q.Poll(t.Context(), time.Minute)
		require.NoError(t, err)
		require.Equal(t, "small", string(job.Payload))
	})
}
