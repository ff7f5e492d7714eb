package httpdoor

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/server/doors"
)

// problem is an answer that is an error. Programs rely on the code; the message is for people.
type problem struct {
	status  int
	code    string
	message string
}

func (p *problem) Error() string { return p.message }

// Errors of the door itself, before the cluster is asked.
var (
	errNoPath = &problem{http.StatusNotFound, "no_such_path", "there is no such path: /v1/openapi.json lists all of them"}
	errBusy   = &problem{http.StatusServiceUnavailable, "overloaded", "too many concurrent HTTP requests on this node; nothing was done"}
)

// statuses are those of the codes that doors.Code returns.
//
// Programs repeat requests that failed with 503, so this status is only for those of which nothing was done. They also
// repeat 500 and 504, which statusOf replaces where that is not safe.
var statuses = map[string]int{
	doors.CodeOutcomeUnknown:       http.StatusGatewayTimeout,
	doors.CodeRequestIDExpired:     http.StatusConflict,
	doors.CodeResultNotKept:        http.StatusConflict,
	doors.CodeKeyReused:            http.StatusUnprocessableEntity,
	doors.CodeConditionFailed:      http.StatusPreconditionFailed,
	doors.CodeKeyNotFound:          http.StatusNotFound,
	doors.CodeInvalid:              http.StatusBadRequest,
	doors.CodeKeyspaceNotFound:     http.StatusNotFound,
	doors.CodeKeyspaceExists:       http.StatusConflict,
	doors.CodeFunctionNotFound:     http.StatusNotFound,
	doors.CodeTooLarge:             http.StatusRequestEntityTooLarge,
	doors.CodePermissionDenied:     http.StatusForbidden,
	doors.CodeUnauthenticated:      http.StatusUnauthorized,
	doors.CodeRateLimited:          http.StatusTooManyRequests,
	doors.CodeFunctionFailed:       http.StatusUnprocessableEntity,
	doors.CodeFunctionStopped:      http.StatusUnprocessableEntity,
	doors.CodeNotOneGroup:          http.StatusUnprocessableEntity,
	doors.CodeDiskFull:             http.StatusInsufficientStorage,
	doors.CodeTimestampUnavailable: http.StatusGone,
	doors.CodeOverloaded:           http.StatusServiceUnavailable,
	doors.CodeConflict:             http.StatusConflict,
	doors.CodeEnded:                http.StatusConflict,
	doors.CodeStopping:             http.StatusServiceUnavailable,
	doors.CodeTimeout:              http.StatusGatewayTimeout,
	doors.CodeUnavailable:          http.StatusServiceUnavailable,
	doors.CodeInternal:             http.StatusInternalServerError,
}

// refusalStatuses are those of the codes of a *txops.Refusal. Nothing was written.
var refusalStatuses = map[string]int{
	txops.CodeInvalid:       http.StatusBadRequest,
	txops.CodeNotFound:      http.StatusNotFound,
	txops.CodeNoTable:       http.StatusNotFound,
	txops.CodeDuplicate:     http.StatusConflict,
	txops.CodeMismatch:      http.StatusConflict,
	txops.CodeIndexNotReady: http.StatusConflict,
	txops.CodeNotOwner:      http.StatusConflict,
	txops.CodeNotHeld:       http.StatusConflict,
	txops.CodeStaleRead:     http.StatusConflict,
	txops.CodeBadRecord:     http.StatusUnprocessableEntity,
}

// problemOf finds the answer for an error.
func problemOf(err error) *problem {
	if own := (*problem)(nil); errors.As(err, &own) {
		return own
	}
	if refusal, ok := errors.AsType[*txops.Refusal](err); ok {
		return &problem{cmp.Or(refusalStatuses[refusal.Code], http.StatusUnprocessableEntity), refusal.Code, doors.Message(err)}
	}
	code := doors.Code(err)
	if code == doors.CodeStopping {
		return &problem{statuses[code], code, "the node is stopping: ask another one"}
	}
	return &problem{statuses[code], code, doors.Message(err)}
}

// statusUnknown is the status of a write that may have taken effect. curl --retry and many proxies repeat 500, 502, 503 and
// 504, and a 4xx would say that nothing was done. 520 is not registered, but in common use for an unknown error.
const statusUnknown = 520

// statusOf returns the status with which a request gets a problem (rule U16).
func statusOf(r *http.Request, p *problem) int {
	uncertain := p.code == doors.CodeOutcomeUnknown || p.code == doors.CodeInternal
	if uncertain && !onlyReads(r) && r.Header.Get("Idempotency-Key") == "" {
		return statusUnknown
	}
	return p.status
}

// readingPosts are the beginnings of the paths at which a POST writes nothing.
var readingPosts = []string{"/v1/get/", "/v1/view", "/v1/query/", "/v1/run/", "/v1/request-id"}

func onlyReads(r *http.Request) bool {
	return r.Method == http.MethodGet || r.Method == http.MethodHead ||
		slices.ContainsFunc(readingPosts, func(prefix string) bool { return strings.HasPrefix(r.URL.Path, prefix) })
}

// failure is the body of an answer that is an error.
type failure struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	// Operation is the path of the one in a transaction that was refused, and Index the unique index with a duplicate.
	Operation string `json:"operation,omitempty"`
	Index     string `json:"index,omitempty"`
	// FunctionCode, Data and Log are what a function returned with its error, and what it logged.
	FunctionCode int64           `json:"function_code,omitempty"`
	Data         json.RawMessage `json:"data,omitempty"`
	Log          string          `json:"log,omitempty"`
	// User lacks the grant Needs, which an administrator can add with Command.
	User    string `json:"user,omitempty"`
	Needs   string `json:"needs,omitempty"`
	Command string `json:"command,omitempty"`
	// ExpiredMs is for how long an automatic idempotency key has been refused (rule B9).
	ExpiredMs int64 `json:"expired_ms,omitempty"`
}

func failureOf(err error) failure {
	p := problemOf(err)
	body := failure{Code: p.code, Message: p.message, Log: api.LogOf(err)}
	if refused, ok := errors.AsType[*refusedOp](err); ok {
		body.Operation = refused.Path
	}
	if refusal, ok := errors.AsType[*txops.Refusal](err); ok {
		body.Index = refusal.Index
	}
	if expired, ok := errors.AsType[*api.KeyExpiredError](err); ok {
		body.ExpiredMs = expired.For.Milliseconds()
	}
	if f := (*client.FunctionError)(nil); errors.As(err, &f) {
		body.FunctionCode = f.Code
		if json.Valid([]byte(f.Data)) {
			body.Data = json.RawMessage(f.Data)
		}
	}
	if denied, ok := errors.AsType[*client.DeniedError](err); ok && denied.Needs.Permission != "" {
		body.User = denied.User
		body.Needs = denied.Needs.String()
		body.Command = denied.Needs.Command(denied.User)
	}
	return body
}

// Unavailable answers a request for a node that has no Door yet. Unlike a plain 503, it does not make an EventSource give up.
func Unavailable(w http.ResponseWriter, r *http.Request, reason string) {
	writeError(w, r, &problem{http.StatusServiceUnavailable, doors.CodeUnavailable, reason})
}

// writeError answers a request with an error. REQUIRES: nothing was written before.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	p := problemOf(err)
	if temporary(p.status) && isEventSource(r) {
		beginEvents(w, r).fail(err)
		return
	}
	text, _ := json.Marshal(failureOf(err)) // texts, a number and valid JSON: it can't fail
	h := w.Header()
	switch p.status {
	case http.StatusUnauthorized:
		h.Add("WWW-Authenticate", `Basic realm="Locus", charset="UTF-8"`)
		h.Add("WWW-Authenticate", `Bearer realm="Locus"`)
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
		h.Set("Retry-After", strconv.Itoa(retryAfter(err)))
	}
	if failed := (*client.ConditionError)(nil); errors.As(err, &failed) && failed.Exists {
		h.Set("ETag", etag(failed.Current.Timestamp))
		setExpires(h, failed.Current.Expires)
	}
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(text)+1))
	w.WriteHeader(statusOf(r, p))
	_, _ = w.Write(append(text, '\n')) // a client that has gone needs no answer
}

// temporary reports whether a read that has failed with a status may succeed if it is repeated.
func temporary(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// retryAfter is how many seconds a client should wait before it tries again.
func retryAfter(err error) int {
	if full := (*client.OverloadedError)(nil); errors.As(err, &full) && full.RetryAfter > time.Second {
		return int(math.Ceil(full.RetryAfter.Seconds()))
	}
	return 1
}
