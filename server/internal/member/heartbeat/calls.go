package heartbeat

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
)

// adminTimeout bounds calls of the driver whose callers set no deadline: creating a keyspace waits for replicas.
const adminTimeout = 2 * time.Minute

// CallDriver runs a method of the driver here, or forwards the call to the node that runs the driver, and waits while
// no node does. A forwarded call is not forwarded again: two nodes that each believe the other to run the driver
// would do so for ever.
func CallDriver[T any](
	ctx context.Context, h *DriverHost,
	local func(context.Context, *placement.Driver) (T, error),
	remote func(context.Context, grpc.ClientConnInterface) (T, error),
) (T, error) {
	here := func(ctx context.Context) (T, error) {
		d, err := h.Driver()
		if err != nil {
			var zero T
			return zero, err
		}
		return local(ctx, d)
	}
	if Forwarded(ctx) {
		return here(ctx)
	}

	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, adminTimeout)
		defer cancel()
	}
	return UntilDriver(ctx, func(ctx context.Context) (T, error) {
		return AskDriver(ctx, h.Finder, rpc.Control, here, remote)
	})
}

// CallCurrentDriver is CallDriver for answers that the caller takes for the present state of the cluster. The driver
// confirms its term before it answers. While the system range is quiescent, a driver that was paused or cut off does
// not notice that another has replaced it. It would answer from memory, for example that a keyspace still exists. Its
// writes need no confirmation, because they carry the term as a condition, but a request may turn out to need no write.
func CallCurrentDriver[T any](
	ctx context.Context, h *DriverHost,
	local func(context.Context, *placement.Driver) (T, error),
	remote func(context.Context, grpc.ClientConnInterface) (T, error),
) (T, error) {
	return CallDriver(ctx, h,
		func(ctx context.Context, d *placement.Driver) (T, error) {
			if err := h.ConfirmDriver(ctx, d); err != nil {
				var zero T
				return zero, err
			}
			return local(ctx, d)
		}, remote)
}

// NoteUnknownOutcome returns a function that passes on the result of one attempt of a driver call, and sets *unknown if
// the attempt failed but may have taken effect. Later attempts must not report that effect as a conflict.
func NoteUnknownOutcome[T any](ctx context.Context, unknown *bool) func(T, error) (T, error) {
	return func(v T, err error) (T, error) {
		if err != nil && api.CodeOf(kvclient.AsRetryable(ctx, api.FromStatus(err))) == api.CodeRetry {
			*unknown = true
		}
		return v, err
	}
}

// AskStore calls the node of another store, which must answer the call itself.
func AskStore[T any](
	ctx context.Context, f *Finder, store ids.StoreID,
	call func(context.Context, grpc.ClientConnInterface) (T, error),
) (T, error) {
	address, err := f.Peers.Address(store)
	if err != nil {
		var zero T
		return zero, err
	}
	return AskOne(ctx, f, rpc.Control, address, nil, call)
}

// Await is placement.Await for a method without a result.
func Await(ctx context.Context, start func(done func(error))) error {
	_, err := placement.Await(ctx, func(done func(struct{}, error)) {
		start(func(err error) { done(struct{}{}, err) })
	})
	return err
}
