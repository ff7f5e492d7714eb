package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
)

// checkArgument returns an error for an argument that is larger than a message can be.
func checkArgument(function string, argument []byte) error {
	if n := len(argument); n > api.MaxArgument {
		return &LimitError{What: fmt.Sprintf("argument of function %q", function), Limit: api.MaxArgument, Got: int64(n)}
	}
	return nil
}

// run sends a request to the range that it belongs to, repeats it as needed, and returns the answer.
func (db *DB) run(ctx context.Context, ks *Keyspace, req *locuspb.Request, id *RequestID) (*locuspb.Response, error) {
	ctx, trace := db.traceRequest(ctx, ks, req)
	resp, err := db.runUntraced(ctx, ks, req, id)
	trace.end(err)
	return resp, err
}

func (db *DB) runUntraced(ctx context.Context, ks *Keyspace, req *locuspb.Request, id *RequestID) (*locuspb.Response, error) {
	if err := cmp.Or(transport.CheckRequest(req), addIdempotency(ctx, req, nil)); err != nil {
		return nil, err
	}
	effectless := hasNoEffect(req) // the driver owns the request from here on
	op := clientcore.Op{Request: req, Deadline: budget(ctx, min(db.o.Timeout, unlimited)+message.Wait(req)), Token: tokenOf(ctx), Identity: id.identity()}
	done := db.driver.Do(ctx, op)
	if done.Err == nil && done.Response == nil {
		done.Err = errNoResponse
	}
	if done.Err != nil {
		if ks != nil {
			ks.invalidateLayout(done.Err)
		}
		err := public(done.Err, ks)
		if effectless {
			err = api.WithoutEffect(err)
		} else if id != nil && undecided(err) {
			err = &AmbiguousError{Cause: err}
		}
		return nil, err
	}
	return done.Response, nil
}

// undecided reports whether an error tells about the latest attempt alone. If the command has a request id, an earlier
// attempt, perhaps of another process, may have taken effect.
func undecided(err error) bool {
	if errors.As(err, new(*AmbiguousError)) {
		return false // it says so itself
	}
	return errors.As(err, new(*DeadlineError)) || errors.As(err, new(*UnavailableError)) || errors.As(err, new(*OverloadedError)) ||
		errors.As(err, new(*DiskFullError)) || errors.As(err, new(*FunctionNotFoundError)) || errors.As(err, new(*EndedError)) ||
		errors.Is(err, ErrClosed) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// unlimited is the maximum time of an operation. Callers may pass the greatest duration to have no limit, but the sum
// of that and the present instant would overflow.
const unlimited = 100 * 365 * 24 * time.Hour

// budget is the time that an operation has left: until the context's deadline, or def if it has none.
func budget(ctx context.Context, def time.Duration) time.Duration {
	if at, ok := ctx.Deadline(); ok {
		def = time.Until(at)
	}
	return min(def, unlimited)
}

// errNoResponse means that clientcore has a bug.
var errNoResponse = &api.InternalError{Reason: "an operation ended without an answer"}
