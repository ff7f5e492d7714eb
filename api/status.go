package api

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api/locuspb"
)

// grpcCodes are the gRPC codes of the errors, for tools that know gRPC and not Locus: proxies, dashboards, curl.
// Locus itself does not use them.
var grpcCodes = map[Code]codes.Code{
	CodeInternal:             codes.Internal,
	CodeInvalidArgument:      codes.InvalidArgument,
	CodeNotFound:             codes.NotFound,
	CodeNotOneGroup:          codes.InvalidArgument,
	CodeSessionExpired:       codes.FailedPrecondition,
	CodePermission:           codes.PermissionDenied,
	CodeFuelExhausted:        codes.ResourceExhausted,
	CodeAmbiguous:            codes.Unknown,
	CodeConditionFailed:      codes.FailedPrecondition,
	CodeConflict:             codes.Aborted,
	CodeOverloaded:           codes.ResourceExhausted,
	CodeTimestampUnavailable: codes.OutOfRange,
	CodeSpanUnavailable:      codes.Unavailable,
	CodeLimit:                codes.InvalidArgument,
	CodeFunction:             codes.Aborted,
	CodeFunctionNotFound:     codes.NotFound,
	CodeRangeNotFound:        codes.FailedPrecondition,
	CodeEpochMismatch:        codes.FailedPrecondition,
	CodeNotLeaseholder:       codes.FailedPrecondition,
	CodeKeyspaceNotFound:     codes.NotFound,
	CodeKeyspaceExists:       codes.AlreadyExists,
	CodeClusterMismatch:      codes.FailedPrecondition,
	CodeClockOffset:          codes.FailedPrecondition,
	CodeUnavailable:          codes.Unavailable,
	CodeResultNotKept:        codes.FailedPrecondition,
	CodeNotDriver:            codes.FailedPrecondition,
	CodeDeadline:             codes.DeadlineExceeded,
	CodeRetry:                codes.Aborted,
	CodeDiskFull:             codes.ResourceExhausted,
	CodeContinuation:         codes.InvalidArgument,
	CodeJobExists:            codes.AlreadyExists,
	CodeJobNotFound:          codes.NotFound,
	CodeUserExists:           codes.AlreadyExists,
	CodeUserNotFound:         codes.NotFound,
	CodeKeyExpired:           codes.FailedPrecondition,
	CodeKeyReused:            codes.FailedPrecondition,
}

// ToStatus converts err into a gRPC error that carries it as a status detail, to be returned by handlers of unary
// calls. nil stays nil.
func ToStatus(err error) error {
	m := ToProto(err)
	if m == nil {
		return nil
	}
	code, ok := grpcCodes[Code(m.Code)]
	if !ok { // err came from a newer node, and is passed on
		code = codes.Unknown
	}
	if Code(m.Code) == CodeDeadline && m.Canceled {
		code = codes.Canceled
	}
	if m.Unauthenticated {
		code = codes.Unauthenticated
	}
	text := message(err.Error())
	s, failed := status.New(code, text).WithDetails(m)
	if failed != nil { // does not happen: m is a message with valid text, and code is not OK
		return status.Error(codes.Internal, text)
	}
	return s.Err()
}

// FromStatus returns the typed error in the error of a gRPC call. If there is none, the error comes from gRPC itself
// or from a server that is not Locus. Then a deadline or cancellation becomes a *DeadlineError, and any other error
// is returned as it is, because it is not known whether the call was executed.
func FromStatus(err error) error {
	var x interface{ GRPCStatus() *status.Status }
	if !errors.As(err, &x) {
		return err
	}
	if m := detail(x.GRPCStatus()); m != nil {
		return FromProto(m)
	}
	return err
}

// detail is the error message in a status, or the one that its code stands for; otherwise nil.
func detail(s *status.Status) *locuspb.Error {
	for _, d := range s.Details() {
		if m, ok := d.(*locuspb.Error); ok {
			return m
		}
	}
	switch s.Code() {
	case codes.DeadlineExceeded:
		return &locuspb.Error{Code: uint32(CodeDeadline), Message: s.Message()}
	case codes.Canceled:
		return &locuspb.Error{Code: uint32(CodeDeadline), Message: s.Message(), Canceled: true}
	}
	return nil
}
