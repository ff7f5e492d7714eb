package client

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/protocol/message"
)

// seed returns a random seed for a DB, whose session ids must differ from those of every other DB.
func seed() (s [32]byte) {
	_, _ = crand.Read(s[:]) // never fails (crypto/rand)
	return s
}

// attemptTimeout bounds one attempt of a call that can be repeated on another node.
const attemptTimeout = 3 * time.Second

// maxDriverRedirects is how many times in a row a call follows a node's hint about the placement driver without a
// pause. Two nodes that name each other would otherwise keep it in a loop.
const maxDriverRedirects = 3

// service has the gRPC services of one node.
type service struct {
	locuspb.LocusClient
	authpb.AuthClient
	addr string // only callOne sets it
}

func serviceOf(cc *grpc.ClientConn) service {
	return service{LocusClient: locuspb.NewLocusClient(cc), AuthClient: authpb.NewAuthClient(cc)}
}

// rpc binds a request to a unary method, such as service.Status, so that call can send it to any node.
func rpc[Q, R any](method func(service, context.Context, Q, ...grpc.CallOption) (R, error), req Q) func(context.Context, service) (R, error) {
	return func(ctx context.Context, c service) (R, error) { return method(c, ctx, req) }
}

// call makes a unary call on any node that answers. It tries the nodes in turn until the context ends, or for
// Options.Timeout if the context has no deadline. repeatable says that the call may be made again when it is not known
// whether it was executed. If it is not repeatable, such a failure is an *AmbiguousError.
func call[R any](ctx context.Context, db *DB, repeatable bool, f func(context.Context, service) (R, error)) (R, error) {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	var zero R
	last, asked := error(&UnavailableError{Reason: "no node was asked"}), false
	var first string // the address that a node named as the placement driver's
	redirects := 0   // redirects since the last pause
	postponed := make(map[string]bool)
	var insecure time.Time // since when nodes have given no other answer than a transport.SecurityError
	for {
		addrs := db.nodes.order()
		if first != "" {
			addrs = append([]string{first}, slices.DeleteFunc(addrs, func(a string) bool { return a == first })...)
			first = ""
		}
		found := census{hasToken: db.o.Token != nil}
		for _, addr := range addrs {
			if len(addrs) > 1 && !postponed[addr] && db.conns.ConnectHangs(ctx, addr) {
				postponed[addr] = true // the next round waits for it, if no other node answers
				found.mayBeOwn = true
				if ctx.Err() == nil || !asked {
					last, asked = &UnavailableError{Reason: "no connection to " + addr + " in time"}, true
				}
				continue
			}
			connected := false
			r, err := callOne(ctx, db, addr, repeatable, func(ctx context.Context, c service) (R, error) {
				connected = true
				return f(ctx, c)
			})
			if err == nil {
				return r, nil
			}
			found.add(addr, connected, err)
			if !errors.As(err, new(*transport.SecurityError)) {
				insecure = time.Time{}
			} else if insecure.IsZero() {
				insecure = time.Now()
			} else if db.conns.ClusterID() == "" && time.Since(insecure) > securityWait {
				return zero, err
			}
			if errors.Is(err, ErrClosed) || !retryable(err) || db.future(err) {
				return zero, err
			}
			if ctx.Err() == nil || !asked { // once ctx has ended, the previous error says more
				last, asked = err, true
			}
			if ctx.Err() != nil {
				return zero, endError(ctx, last)
			}
			if driver, ok := errors.AsType[*api.NotDriverError](err); ok && driver.Address != "" && driver.Address != addr {
				first = driver.Address
				break
			}
		}
		if err := found.verdict(&db.nodes, addrs); err != nil {
			return zero, err
		}
		if first != "" && redirects < maxDriverRedirects {
			redirects++
			continue
		}
		redirects = 0
		select {
		case <-ctx.Done():
			return zero, endError(ctx, last)
		case <-db.life.ctx.Done():
			return zero, ErrClosed
		case <-time.After(roundPause):
		}
	}
}

// securityWait is how long Open goes on if no node accepts the client's certificate, or its lack of one. A node that is
// being restarted may close connections, too.
const securityWait = 3 * time.Second

// callOne makes a unary call on one node.
func callOne[R any](
	ctx context.Context, db *DB, addr string, repeatable bool, f func(context.Context, service) (R, error),
) (R, error) {
	var zero R
	cc, err := db.conns.Connect(ctx, addr)
	if err != nil {
		return zero, err
	}
	whole := ctx
	if repeatable {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
	}
	node := serviceOf(cc)
	node.addr = addr
	r, err := f(ctx, node)
	if err == nil {
		return r, nil
	}
	if ctx.Err() != nil && whole.Err() == nil {
		db.nodes.markSilent(addr)
	}
	err = api.FromStatus(err)
	if !repeatable && unknownOutcome(err) {
		return zero, &AmbiguousError{Cause: err}
	}
	return zero, err
}

// unknownOutcome says whether a call that failed with err may have been executed.
func unknownOutcome(err error) bool {
	_, isStatus := status.FromError(err)
	return errors.As(err, new(*api.DeadlineError)) || errors.As(err, new(*api.RetryError)) || isStatus
}

// retryable says whether another node, or the same one later, may succeed where this one failed.
func retryable(err error) bool {
	if errors.As(err, new(*api.AmbiguousError)) {
		return false
	}
	if message.Retryable(err) {
		return true
	}
	switch api.CodeOf(err) {
	case api.CodeNotDriver, api.CodeDeadline, api.CodeClockOffset,
		api.CodeClusterMismatch: // the address belongs to a node of another cluster now
		return true
	}
	s, isStatus := status.FromError(err)
	return isStatus && (s.Code() == codes.Unavailable || s.Code() == codes.Unknown || s.Code() == codes.Canceled)
}

// future says whether an error is about a timestamp that is too far ahead of the clocks to wait for it.
func (db *DB) future(err error) bool {
	var offset *api.ClockOffsetError
	return errors.As(err, &offset) && db.driver.Future(offset)
}

// endError is the error of a call whose context ended before any node succeeded. It wraps the context's error and the
// last error of a node.
func endError(ctx context.Context, last error) error {
	why := transport.ContextError(ctx)
	if why == nil {
		return last
	}
	if why == context.DeadlineExceeded {
		why = &DeadlineError{Reason: "no node completed the request before the context's deadline or, without one, within Options.Timeout"}
	}
	if end, ok := errors.AsType[*api.DeadlineError](last); ok && end.Reason == ctx.Err().Error() {
		return why // the last error only says that the context ended
	}
	return fmt.Errorf("%w; the last error was: %w", why, last)
}

// callNew is call for requests that nodes of earlier releases don't know. It tries every node, and says so if none knows
// the request. What names the things that such a release does not have.
func callNew[T any](ctx context.Context, db *DB, what string, f func(context.Context, service) (T, error)) (T, error) {
	return call(ctx, db, true, ifSupported(db, what, f))
}

// ifSupported wraps the attempts of one call, so that it passes over the nodes that don't know its request.
func ifSupported[T any](db *DB, what string, f func(context.Context, service) (T, error)) func(context.Context, service) (T, error) {
	refused := 0
	return func(ctx context.Context, c service) (T, error) {
		resp, err := f(ctx, c)
		if status.Code(err) == codes.Unimplemented {
			refused++
			if refused < len(db.nodes.order()) {
				return resp, &UnavailableError{Reason: "the node runs an earlier release, which does not support " + what}
			}
			err = &InvalidArgumentError{Reason: "the cluster runs an earlier release, which does not support " + what + ": upgrade all nodes first"}
		}
		return resp, err
	}
}

// limited applies Options.Timeout to a context without a deadline.
func (db *DB) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	return db.limitedTo(ctx, db.o.Timeout)
}

func (db *DB) limitedTo(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, d)
}
