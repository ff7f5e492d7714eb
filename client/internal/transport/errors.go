package transport

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// ErrClosed is the error of everything that Close ends or prevents. Package client exports it.
var ErrClosed = errors.New("locus: the DB or the BulkWriter is closed")

// SecurityError reports that a node and this client don't agree on TLS or on a certificate. Trying again rarely helps.
type SecurityError struct{ *api.UnavailableError }

func (e *SecurityError) Unwrap() error { return e.UnavailableError }

// NeedsCertificate reports whether the node has refused the client because it has no certificate.
func (e *SecurityError) NeedsCertificate() bool {
	return strings.HasSuffix(e.Reason, tlsfiles.NoCertificate)
}

// ClusterReplacedError reports that the client's addresses lead to another cluster. Package client exports it.
type ClusterReplacedError struct {
	Address  string
	Old, New string
}

func (e *ClusterReplacedError) Error() string {
	if e.New == "" {
		return fmt.Sprintf("locus: the cluster was replaced, or its permissions were disabled: %s has stopped accepting tokens", e.Address)
	}
	return fmt.Sprintf("locus: the cluster was replaced: %s belongs to cluster %s, but this client was opened for cluster %s; "+
		"restart the program to use the new cluster", e.Address, e.New, e.Old)
}

// ContextError is the error of a context that has ended, with its cause if one was given.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if err == nil || errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// notConnected is the error of a wait for a connection that was canceled or has timed out.
func notConnected(caller context.Context, addr string) error {
	if errors.Is(caller.Err(), context.Canceled) {
		return endedBefore(caller)
	}
	return &api.UnavailableError{Reason: "no connection to " + addr + " in time"}
}

// endedBefore is the error of a context that ended before anything was sent. It is never ambiguous, and the client leaves
// it out of its own message.
func endedBefore(ctx context.Context) error {
	err := ctx.Err()
	return &api.DeadlineError{Reason: err.Error(), Canceled: errors.Is(err, context.Canceled)}
}

// unwritable converts the error of a request that could not be marshaled, because a string in it is not UTF-8. gRPC
// reports this with the code Internal, like a failure of the node, but nothing was sent.
func unwritable(err error, req any) error {
	if status.Code(err) != codes.Internal {
		return err
	}
	m, ok := req.(proto.Message)
	if !ok {
		return err
	}
	if _, bad := proto.Marshal(m); bad != nil {
		return &api.InvalidArgumentError{Reason: "the request can't be sent: " + bad.Error()}
	}
	return err
}

// noMethod is a method that no server has. Calling it on a failed connection sends nothing and returns the reason for
// the failure, which gRPC does not reveal in any other way.
const noMethod = "/locus.v1.Locus/-"

// causeTime bounds the call in cause, in case that the connection is being established again.
const causeTime = 100 * time.Millisecond

// cause explains why a connection can't be established, in words for users: "connect: connection refused", or the
// reason that TLS gave. security says that the cause is one for a SecurityError.
func cause(ctx context.Context, cc *grpc.ClientConn) (text string, security bool) {
	// The call returns at once, so it is also made for a caller whose context has ended.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), causeTime)
	defer cancel()
	s := status.Convert(cc.Invoke(ctx, noMethod, &emptypb.Empty{}, &emptypb.Empty{}))
	if s.Code() != codes.Unavailable {
		return "it failed a moment ago", false // it has been established again since
	}
	text = s.Message()
	if _, quoted, ok := strings.Cut(text, "desc = "); ok {
		if plain, err := strconv.Unquote(quoted); err == nil {
			text = plain
		}
	}
	text = strings.TrimPrefix(strings.TrimPrefix(text, "transport: "), "Error while dialing: ")
	switch _, refused, found := strings.Cut(text, tlsfiles.Refused); {
	case found:
		return tlsfiles.Refused + refused, true
	case strings.Contains(text, "does not look like a TLS handshake"):
		return text + " (the node does not use TLS: does it run with --insecure?)", true
	case strings.Contains(text, "looked like an HTTP/1.1 header"):
		return "it is an HTTP server's address, not that of a node's --listen", false
	case strings.Contains(text, errRedis.Error()):
		return errRedis.Error(), true
	case strings.Contains(text, "use of closed network connection"): // this client closed it after DialTimeout
		return "it accepts connections but does not answer: the node is starting or unresponsive", false
	case strings.HasPrefix(text, "dial "):
		return text, false
	case strings.HasPrefix(text, "authentication handshake failed"):
		return text, true
	}
	return text + " (the node closed the connection: does it require TLS, or a different certificate?)", true
}

// authenticationError returns the refusal in the error of a gRPC call, or nil. A node sends it only in place of
// starting a call, so no request of the call was executed.
func authenticationError(err error) error {
	if refusal, ok := errors.AsType[*api.AuthenticationError](api.FromStatus(err)); ok {
		return refusal
	}
	return nil
}
