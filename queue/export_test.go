//go:build integration

package queue

import (
	"context"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// The tests are in another package, because they start nodes, whose HTTP API imports this one. This file makes Go
// compile the server again, so only the integration tests use it.

var Clock, Function = &clock, &function

func (q *Queue) DB() *client.DB       { return q.db }
func (q *Queue) KS() *client.Keyspace { return q.ks }
func (q *Queue) Keys() queuefmt.Keys  { return q.keys }

func (q *Queue) ClaimOnce(ctx context.Context) (*Job, time.Duration, error) { return q.claim(ctx) }

func (q *Queue) Wait(ctx context.Context, claim func(context.Context) (*Job, time.Duration, error)) (*Job, error) {
	return q.waiters.wait(ctx, claim)
}
