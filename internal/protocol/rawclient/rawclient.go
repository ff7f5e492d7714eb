// Package rawclient lets Locus's own packages send requests through a client.DB that its public API has no methods for.
package rawclient

import (
	"context"

	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// Do runs an operation through db, which is a *client.DB. The operation gets the client's timeout, or the deadline of ctx.
// Done.Err is one of the errors of package client, which sets this variable.
var Do func(ctx context.Context, db any, op clientcore.Op) clientcore.Done

// JobName returns the name by which key records refer to a *client.Job that DB.RestoreJob has returned.
var JobName func(job any) string

// CompleteJob tells the cluster that the state of such a job was written up to a timestamp, so that it can continue.
var CompleteJob func(ctx context.Context, job any, at uint64) error

// EachDropped calls found with the client.KeyspaceInfo of each dropped keyspace that is kept for continuous backups, and
// with the timestamps between which it had its name.
var EachDropped func(ctx context.Context, db any, found func(info any, namedAt, droppedAt uint64)) error
