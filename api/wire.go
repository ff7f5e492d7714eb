package api

import (
	"context"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// maxCauses bounds the depth of causes of an error on the wire. Locus itself nests at most two (ambiguous, because a
// span was unavailable, because of a deadline), but a peer may send anything.
const maxCauses = 8

// sentinels are the errors that have only a code and no fields.
var sentinels = []struct {
	code Code
	err  error
}{
	{CodeNotFound, ErrNotFound},
	{CodeNotOneGroup, ErrNotOneGroup},
	{CodeSessionExpired, ErrSessionExpired},
	{CodePermission, ErrPermission},
	{CodeFuelExhausted, ErrFuelExhausted},
	{CodeResultNotKept, ErrResultNotKept},
	{CodeKeyReused, ErrKeyReused},
	{CodeKeyExpired, ErrKeyExpired},
}

// ToProto converts an error into a message; nil stays nil. It uses the outermost typed error or sentinel that err is
// or wraps. The text of wrapping errors is lost, but not the meaning: an *AmbiguousError with a *NotLeaseholderError
// as its cause stays ambiguous. Errors of the leaf packages become the corresponding types of this package. An error
// without a type here becomes an *InternalError with its text.
//
// All text in the message is valid (Text) and of bounded length, whatever err contains. The message shares slices
// with err.
func ToProto(err error) *locuspb.Error { return toProto(err, maxCauses) }

func toProto(err error, causes int) *locuspb.Error {
	if err == nil {
		return nil
	}
	m := walk(err, causes)
	if m == nil {
		m = &locuspb.Error{Code: uint32(CodeInternal), Message: err.Error()}
	}
	m.Message = message(m.Message)
	m.What = message(m.What)
	m.Node = message(m.Node)
	m.Keyspace = message(m.Keyspace)
	m.User = message(m.User)
	return m
}

// walk converts the first error that has a type or code here, among err and what it wraps, in the order of errors.As.
func walk(err error, causes int) *locuspb.Error {
	for err != nil {
		if m := one(err, causes); m != nil {
			return m
		}
		switch x := err.(type) {
		case interface{ Unwrap() error }:
			err = x.Unwrap()
		case interface{ Unwrap() []error }:
			for _, e := range x.Unwrap() {
				if m := walk(e, causes); m != nil {
					return m
				}
			}
			return nil
		default:
			return nil
		}
	}
	return nil
}

// one converts err itself, without what it wraps; nil if it has no type or code here.
func one(err error, causes int) *locuspb.Error {
	if m := causedError(err, causes); m != nil {
		return m
	}
	// Types come before sentinels, because errors.Is also holds for types: a *DeadlineError is
	// context.DeadlineExceeded.
	for _, convert := range []func(error) *locuspb.Error{
		routingError, authError, requestError, dataError, clusterError, sentinelError, leafError, statusError,
	} {
		if m := convert(err); m != nil {
			return m
		}
	}
	return nil
}

func requestError(err error) *locuspb.Error {
	switch e := err.(type) {
	case *InternalError:
		return &locuspb.Error{Code: uint32(CodeInternal), Message: e.Reason}
	case *InvalidArgumentError:
		return &locuspb.Error{Code: uint32(CodeInvalidArgument), Message: e.Reason}
	case *EndedError:
		return &locuspb.Error{Code: uint32(CodeInvalidArgument), Message: e.reason(), What: e.ID, User: e.By}
	case *OverloadedError:
		return &locuspb.Error{Code: uint32(CodeOverloaded), What: e.What, RetryAfterMs: millisUp(e.RetryAfter), Message: e.Reason}
	case *LimitError:
		return &locuspb.Error{Code: uint32(CodeLimit), What: e.What, Limit: e.Limit, Got: e.Got, Value: []byte(e.Log), Message: e.Advice}
	case *DiskFullError:
		return &locuspb.Error{Code: uint32(CodeDiskFull), LeaseholderStore: e.Store, Limit: e.Limit, Got: e.Free, Keyspace: e.Keyspace}
	case *ContinuationError:
		return &locuspb.Error{Code: uint32(CodeContinuation), Message: e.Reason}
	case *UnavailableError:
		return &locuspb.Error{Code: uint32(CodeUnavailable), Message: e.Reason}
	case *DeadlineError:
		return &locuspb.Error{Code: uint32(CodeDeadline), Message: e.Reason, Canceled: e.Canceled}
	case *RetryError:
		return &locuspb.Error{Code: uint32(CodeRetry), Message: e.Reason}
	}
	return nil
}

func dataError(err error) *locuspb.Error {
	switch e := err.(type) {
	case *ConditionError:
		return &locuspb.Error{
			Code: uint32(CodeConditionFailed), Key: e.Key, Exists: e.Exists, Value: e.Value,
			Timestamp: uint64(e.Timestamp), OtherTimestamp: uint64(e.Expires),
		}
	case *ConflictError:
		return &locuspb.Error{Code: uint32(CodeConflict), Key: e.Key}
	case *TimestampUnavailableError:
		return &locuspb.Error{
			Code: uint32(CodeTimestampUnavailable), Message: e.Reason, Timestamp: uint64(e.Oldest),
			OtherTimestamp: uint64(e.Timestamp), Elsewhere: e.Elsewhere,
		}
	case *FunctionError:
		return &locuspb.Error{
			Code: uint32(CodeFunction), What: e.Function, FunctionCode: e.Code, Message: e.Message, Value: []byte(e.Log), Data: Text(e.Data),
		}
	case *FuelError:
		return &locuspb.Error{
			Code: uint32(CodeFuelExhausted), What: e.Function, Limit: int64(e.Bound), Got: int64(e.Limit), Message: e.Step, Value: []byte(e.Log),
			Exists: e.OnKey,
		}
	case *KeyExpiredError:
		return &locuspb.Error{Code: uint32(CodeKeyExpired), Got: int64(e.For)}
	case *NotOneGroupError:
		return &locuspb.Error{Code: uint32(CodeNotOneGroup), Key: e.Key, Value: e.Group, Message: e.Rule}
	case *PermissionError:
		return &locuspb.Error{
			Code: uint32(CodePermission), What: e.Function, Message: e.Action, Key: e.Key, Prefixes: e.Prefixes, Value: []byte(e.Log),
			Keyspace: e.Keyspace, Data: Text(e.Reason),
		}
	case *FunctionNotFoundError:
		return &locuspb.Error{
			Code: uint32(CodeFunctionNotFound), What: e.Name, Version: e.Version, Node: e.Node, Exists: e.Inactive, Removed: e.Removed,
		}
	}
	return nil
}

func routingError(err error) *locuspb.Error {
	switch e := err.(type) {
	case *RangeNotFoundError:
		return &locuspb.Error{
			Code: uint32(CodeRangeNotFound), RangeId: uint64(e.Range), Routes: RoutesToProto(e.Routes),
		}
	case *EpochMismatchError:
		return &locuspb.Error{
			Code: uint32(CodeEpochMismatch), RangeId: uint64(e.Range), Routes: RoutesToProto(e.Routes),
		}
	case *NotLeaseholderError:
		return &locuspb.Error{
			Code: uint32(CodeNotLeaseholder), RangeId: uint64(e.Range), LeaseholderStore: uint64(e.Leaseholder),
			Routes: RoutesToProto(e.Routes),
		}
	}
	return nil
}

func clusterError(err error) *locuspb.Error {
	switch e := err.(type) {
	case *KeyspaceNotFoundError:
		return &locuspb.Error{Code: uint32(CodeKeyspaceNotFound), What: e.Name, Exists: e.Replaced}
	case *KeyspaceExistsError:
		return &locuspb.Error{Code: uint32(CodeKeyspaceExists), What: e.Name}
	case *JobExistsError:
		return &locuspb.Error{Code: uint32(CodeJobExists), What: e.ID}
	case *JobNotFoundError:
		return &locuspb.Error{Code: uint32(CodeJobNotFound), What: e.ID}
	case *ClusterMismatchError:
		return &locuspb.Error{Code: uint32(CodeClusterMismatch), What: e.Want, Node: e.Got}
	case *ClockOffsetError:
		return &locuspb.Error{
			Code: uint32(CodeClockOffset), Timestamp: uint64(e.Remote), OtherTimestamp: uint64(e.Local),
			Limit: int64(e.Max),
		}
	case *NotDriverError:
		return &locuspb.Error{Code: uint32(CodeNotDriver), Node: e.Address}
	}
	return nil
}

// causedError converts the errors that wrap a cause.
func causedError(err error, causes int) *locuspb.Error {
	cause := func(err error) *locuspb.Error {
		if causes == 0 && err != nil {
			return &locuspb.Error{Code: uint32(CodeInternal), Message: message(err.Error())}
		}
		return toProto(err, causes-1)
	}
	switch e := err.(type) {
	case *AmbiguousError:
		return &locuspb.Error{Code: uint32(CodeAmbiguous), Cause: cause(e.Cause)}
	case *SpanUnavailableError:
		return &locuspb.Error{Code: uint32(CodeSpanUnavailable), Span: SpanToProto(e.Span), Cause: cause(e.Cause)}
	}
	return nil
}

func sentinelError(err error) *locuspb.Error {
	is := func(target error) bool {
		x, ok := err.(interface{ Is(error) bool })
		return err == target || ok && x.Is(target)
	}
	for _, s := range sentinels {
		if is(s.err) {
			return &locuspb.Error{Code: uint32(s.code)}
		}
	}
	switch {
	case is(context.DeadlineExceeded):
		return &locuspb.Error{Code: uint32(CodeDeadline), Message: err.Error()}
	case is(context.Canceled):
		return &locuspb.Error{Code: uint32(CodeDeadline), Message: err.Error(), Canceled: true}
	}
	return nil
}

// leafError converts the errors of the leaf packages, which can't import this one.
func leafError(err error) *locuspb.Error {
	switch e := err.(type) {
	case *hlc.OffsetError:
		return clusterError(&ClockOffsetError{Remote: e.Remote, Local: e.Wall, Max: e.Max})
	case *keys.LimitError:
		return requestError(&LimitError{What: e.What, Limit: e.Limit, Got: e.Got})
	}
	switch err {
	case keys.ErrEmptyKey, keys.ErrNotInKeyspace, keys.ErrBucket:
		return requestError(&InvalidArgumentError{Reason: err.Error()})
	}
	return nil
}

// statusError converts the error that a gRPC client returned for the call of another node.
func statusError(err error) *locuspb.Error {
	if x, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return detail(x.GRPCStatus())
	}
	return nil
}

// FromProto converts a message into the error that ToProto was given, with the same type and fields, so errors.Is and
// errors.As work on both sides of the wire. nil stays nil. A code that this version does not know becomes an
// *InternalError that contains the code. Invalid routes are omitted, because they are only hints.
//
// The error shares slices with m.
func FromProto(m *locuspb.Error) error { return fromProto(m, maxCauses) }

func fromProto(m *locuspb.Error, causes int) error {
	if m == nil {
		return nil
	}
	if err := authErrorFromProto(m); err != nil {
		return err
	}
	if Code(m.Code) == CodeFuelExhausted && m.What != "" {
		return &FuelError{Function: m.What, Limit: uint64(m.Got), Bound: time.Duration(m.Limit), Step: m.Message, Log: Text(string(m.Value)), OnKey: m.Exists}
	}
	if Code(m.Code) == CodeKeyExpired && m.Got > 0 {
		return &KeyExpiredError{For: time.Duration(m.Got)}
	}
	if Code(m.Code) == CodeNotOneGroup && len(m.Key) > 0 {
		return &NotOneGroupError{Key: m.Key, Group: m.Value, Rule: m.Message}
	}
	if Code(m.Code) == CodePermission && m.What != "" {
		return &PermissionError{
			Function: m.What, Action: m.Message, Key: m.Key, Prefixes: m.Prefixes, Log: Text(string(m.Value)),
			Keyspace: m.Keyspace, Reason: m.Data,
		}
	}
	for _, s := range sentinels {
		if Code(m.Code) == s.code {
			return s.err
		}
	}
	cause := func() error {
		if causes == 0 && m.Cause != nil {
			return &InternalError{Reason: "the error's causes are nested too deeply"}
		}
		return fromProto(m.Cause, causes-1)
	}
	switch Code(m.Code) {
	case CodeInternal:
		return &InternalError{Reason: m.Message}
	case CodeInvalidArgument:
		if m.User != "" {
			return &EndedError{ID: m.What, By: m.User}
		}
		return &InvalidArgumentError{Reason: m.Message}
	case CodeAmbiguous:
		return &AmbiguousError{Cause: cause()}
	case CodeConditionFailed:
		return &ConditionError{Key: m.Key, Exists: m.Exists, Value: m.Value, Timestamp: hlc.Timestamp(m.Timestamp), Expires: hlc.Timestamp(m.OtherTimestamp)}
	case CodeConflict:
		return &ConflictError{Key: m.Key}
	case CodeOverloaded:
		return &OverloadedError{What: m.What, RetryAfter: wait(m.RetryAfterMs), Reason: m.Message}
	case CodeTimestampUnavailable:
		return &TimestampUnavailableError{
			Timestamp: hlc.Timestamp(m.OtherTimestamp), Oldest: hlc.Timestamp(m.Timestamp), Reason: m.Message, Elsewhere: m.Elsewhere,
		}
	case CodeSpanUnavailable:
		return &SpanUnavailableError{Span: SpanFromProto(m.Span), Cause: cause()}
	case CodeLimit:
		return &LimitError{What: m.What, Limit: m.Limit, Got: m.Got, Log: Text(string(m.Value)), Advice: m.Message}
	case CodeDiskFull:
		return &DiskFullError{Store: m.LeaseholderStore, Free: m.Got, Limit: m.Limit, Keyspace: m.Keyspace}
	case CodeContinuation:
		return &ContinuationError{Reason: m.Message}
	case CodeFunction:
		return &FunctionError{Function: m.What, Code: m.FunctionCode, Message: m.Message, Log: Text(string(m.Value)), Data: m.Data}
	case CodeFunctionNotFound:
		return &FunctionNotFoundError{Name: m.What, Version: m.Version, Node: m.Node, Inactive: m.Exists, Removed: m.Removed}
	case CodeRangeNotFound:
		return &RangeNotFoundError{Range: ids.RangeID(m.RangeId), Routes: RoutesFromProto(m.Routes)}
	case CodeEpochMismatch:
		return &EpochMismatchError{Range: ids.RangeID(m.RangeId), Routes: RoutesFromProto(m.Routes)}
	case CodeNotLeaseholder:
		return &NotLeaseholderError{
			Range: ids.RangeID(m.RangeId), Leaseholder: ids.StoreID(m.LeaseholderStore), Routes: RoutesFromProto(m.Routes),
		}
	case CodeKeyspaceNotFound:
		return &KeyspaceNotFoundError{Name: m.What, Replaced: m.Exists}
	case CodeKeyspaceExists:
		return &KeyspaceExistsError{Name: m.What}
	case CodeJobExists:
		return &JobExistsError{ID: m.What}
	case CodeJobNotFound:
		return &JobNotFoundError{ID: m.What}
	case CodeClusterMismatch:
		return &ClusterMismatchError{Want: m.What, Got: m.Node}
	case CodeClockOffset:
		return &ClockOffsetError{
			Remote: hlc.Timestamp(m.Timestamp), Local: hlc.Timestamp(m.OtherTimestamp), Max: time.Duration(m.Limit),
		}
	case CodeUnavailable:
		return &UnavailableError{Reason: m.Message}
	case CodeNotDriver:
		return &NotDriverError{Address: m.Node}
	case CodeDeadline:
		return &DeadlineError{Reason: m.Message, Canceled: m.Canceled}
	case CodeRetry:
		return &RetryError{Reason: m.Message}
	}
	return &InternalError{Reason: fmt.Sprintf("error code %d, which this version does not know: %s", m.Code, m.Message)}
}

// CodeOf returns the code with which err is sent; 0 for nil.
func CodeOf(err error) Code { return Code(ToProto(err).GetCode()) }

// millisUp rounds up to milliseconds, so that the receiver never waits for less than asked for.
func millisUp(d time.Duration) int64 {
	ms := max(d, 0) / time.Millisecond
	if d > ms*time.Millisecond {
		ms++
	}
	return int64(ms)
}

// wait converts milliseconds from a peer, which may be any number, into a valid duration.
func wait(ms int64) time.Duration {
	return time.Duration(min(max(ms, 0), int64(math.MaxInt64/time.Millisecond))) * time.Millisecond
}
