package doors

import (
	"context"
	"errors"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
)

// What Code returns. Programs that use HTTP rely on these texts.
const (
	CodeOutcomeUnknown       = "outcome_unknown"
	CodeRequestIDExpired     = "request_id_expired"
	CodeResultNotKept        = "result_not_kept"
	CodeKeyReused            = "idempotency_key_reused"
	CodeConditionFailed      = "condition_failed"
	CodeConflict             = "conflict"
	CodeKeyNotFound          = "key_not_found"
	CodeInvalid              = "invalid"
	CodeKeyspaceNotFound     = "keyspace_not_found"
	CodeKeyspaceExists       = "keyspace_exists"
	CodeFunctionNotFound     = "function_not_found"
	CodeTooLarge             = "too_large"
	CodePermissionDenied     = "permission_denied"
	CodeUnauthenticated      = "unauthenticated"
	CodeRateLimited          = "rate_limited" // nothing was done
	CodeFunctionFailed       = "function_failed"
	CodeFunctionStopped      = "function_stopped"
	CodeNotOneGroup          = "not_one_group"
	CodeDiskFull             = "disk_full"
	CodeTimestampUnavailable = "timestamp_unavailable"
	CodeOverloaded           = "overloaded"  // nothing was done
	CodeStopping             = "stopping"    // nothing was done
	CodeUnavailable          = "unavailable" // nothing was done
	CodeTimeout              = "timeout"     // nothing was done
	CodeEnded                = "ended"
	CodeInternal             = "internal"
)

// kinds are the errors of the client, with their codes. The first one that fits decides.
var kinds = []struct {
	is   func(error) bool
	code string
}{
	{as[*client.AmbiguousError], CodeOutcomeUnknown}, // whatever it wraps
	{is(client.ErrSessionExpired), CodeRequestIDExpired},
	{is(api.ErrKeyExpired), CodeRequestIDExpired},
	{is(client.ErrResultNotKept), CodeResultNotKept},
	{is(client.ErrKeyReused), CodeKeyReused},
	{as[*client.ConditionError], CodeConditionFailed},
	{as[*client.ConflictError], CodeConflict},
	{is(client.ErrNotFound), CodeKeyNotFound},
	{as[*client.InvalidArgumentError], CodeInvalid},
	{as[*client.EndedError], CodeEnded},
	{as[*client.KeyspaceNotFoundError], CodeKeyspaceNotFound},
	{as[*client.KeyspaceExistsError], CodeKeyspaceExists},
	{as[*client.FunctionNotFoundError], CodeFunctionNotFound},
	{as[*client.LimitError], CodeTooLarge},
	{as[*client.AuthenticationError], CodeUnauthenticated},
	{as[*client.RateLimitError], CodeRateLimited},
	{is(client.ErrPermission), CodePermissionDenied},
	{as[*client.FunctionError], CodeFunctionFailed},
	{is(client.ErrFuelExhausted), CodeFunctionStopped},
	{is(client.ErrNotOneGroup), CodeNotOneGroup},
	{as[*client.DiskFullError], CodeDiskFull},
	{as[*client.TimestampUnavailableError], CodeTimestampUnavailable},
	{as[*client.OverloadedError], CodeOverloaded},
	{is(client.ErrClosed), CodeStopping},
	{is(context.DeadlineExceeded), CodeTimeout},
	{as[*client.UnavailableError], CodeUnavailable},
	{as[*client.SpanUnavailableError], CodeUnavailable},
	// The request has a timestamp in the future. As the cause of an error above, it is about the clock of a node instead.
	{as[*client.ClockOffsetError], CodeInvalid},
}

func as[T error](err error) bool {
	var target T
	return errors.As(err, &target)
}

func is(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

// Code names the kind of an error that the client returned. A door decides by it how to tell the error.
//
// Rule U16: A refusal is safe to retry.
// Clients and proxies send requests again by themselves: after some statuses and error words, and when a connection
// closes. A frontend answers in such a way only if nothing of what would be sent again has written or will write, or if
// an Idempotency-Key makes the repetition harmless. For Redis, that is the whole pipeline. The last event of a watch
// repeats the client's position. Nothing protects a client that sends again after a network failure or its own timeout.
//
// Without it: the first INCR of a pipeline gets TRYAGAIN and the others run, so go-redis sends all of them again. Or
// curl --retry repeats a call after 504. Or an EventSource takes the empty id of a failure, and reconnects at the present.
//
// Tests: in server/doors/refusaltest, TestEveryErrorIsClassified, TestHTTPRefusals, TestRedisRefusals; in server/doors/redis,
// TestRateLimitDelays, TestRateLimitRefusesQuickly, TestPipelineOnOneKey, TestCloseEndsBetweenPipelines, TestStopAnswersStuckWrite.
func Code(err error) string {
	for _, k := range kinds {
		if k.is(err) {
			return k.code
		}
	}
	return CodeInternal
}

// Message returns the text of an error that the client returned, for the user of a door. The client is closed only when
// the node stops.
func Message(err error) string {
	return strings.TrimPrefix(strings.ReplaceAll(err.Error(), client.ErrClosed.Error(), "the node is stopping"), "locus: ")
}
