// Package rawclient lets Locus's own packages send requests through a client.DB that its public API has no methods for.
package rawclient

import (
	"context"

	"github.com/locuskv/locus/internal/clientcore"
)

// Do runs an operation through db, which is a *client.DB. The operation gets the client's timeout, or the deadline of ctx.
// Done.Err is one of the errors of package client, which sets this variable.
var Do func(ctx context.Context, db any, op clientcore.Op) clientcore.Done
