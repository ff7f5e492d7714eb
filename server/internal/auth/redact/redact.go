// Package redact removes the data from the outcome of a function, for a caller who may run the function but not read
// what it can (rule U15). The result of the function itself stays.
//
// A range stores the outcome of a command for its retries, and returns it to any request with the same session and
// number. So a call's outcome is redacted before it is stored, and not only on its way to the caller.
package redact

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

const hidden = "the details are hidden, because the user may not read the data; an administrator can see them with locus fn logs"

// Outcome returns the outcome of a call as its caller may see it.
func Outcome(call *locuspb.CallRequest, result *locuspb.CallResponse, err *locuspb.Error) (*locuspb.CallResponse, *locuspb.Error) {
	if !call.GetRestricted() {
		return result, err
	}
	if result != nil {
		result = &locuspb.CallResponse{
			Result: result.Result, Version: result.Version, Warnings: warning.Public(result.Warnings),
			ReadOnly: result.ReadOnly,
		}
	}
	if err = ForCaller(err, call.Function); api.Code(err.GetCode()) == api.CodeConflict {
		err.Key = call.Key
	}
	return result, err
}

// ForCaller is Error for the user who has called the function. An error to which an app's function has given a code is a part
// of its interface, like its result, and so keeps its message and its data.
func ForCaller(m *locuspb.Error, function string) *locuspb.Error {
	out := Error(m, function)
	switch _, _, inApp := appfmt.Split(function); {
	case inApp && out.GetFunctionCode() > 0:
		out.Message, out.Data = m.Message, m.Data
	case inApp && api.Code(m.GetCode()) == api.CodePermission && m.Data != "": // the reason names declarations, but no keys
		out.What, out.Data = function, m.Data
	}
	return out
}

// Error keeps the kind of an error, and what a client needs to retry. Fields that it does not list are left out.
func Error(m *locuspb.Error, function string) *locuspb.Error {
	if m == nil {
		return nil
	}
	out := &locuspb.Error{Code: m.Code, Message: hidden}
	switch api.Code(m.Code) {
	case api.CodeRangeNotFound, api.CodeEpochMismatch, api.CodeNotLeaseholder, api.CodeFunctionNotFound, api.CodeKeyspaceNotFound,
		api.CodeTimestampUnavailable, api.CodeClockOffset, api.CodeDiskFull, api.CodeSessionExpired, api.CodeResultNotKept,
		api.CodeKeyReused, api.CodeKeyExpired:
		return m // they are about the request and the cluster
	case api.CodeInvalidArgument:
		if m.User != "" {
			return m // somebody has ended the call
		}
	case api.CodePermission:
		if m.Grant.GetUnconfined() {
			return m // it names only a grant of the user (rule U33)
		}
	case api.CodeFunction:
		out.What, out.FunctionCode = function, m.FunctionCode // the function's author has chosen the code
	case api.CodeFuelExhausted:
		out.What = function
		out.Limit = m.Limit
		out.Got = m.Got
		out.Message = ""
	case api.CodeLimit:
		out.What = "a size in function " + function + " (the details are hidden)"
		out.Limit = m.Limit
		out.Got = m.Limit + 1
	case api.CodeOverloaded:
		out.What = "the node"
		out.RetryAfterMs = m.RetryAfterMs
		out.Message = ""
	case api.CodeDeadline:
		out.Canceled = m.Canceled
	case api.CodeAmbiguous:
		out.Cause = Error(m.Cause, function)
	case api.CodeSpanUnavailable: // its span may begin at a record
		out.Code = uint32(api.CodeUnavailable)
	}
	return out
}
