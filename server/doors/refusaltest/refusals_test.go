// Package refusaltest checks how each door reports the errors of package client. In package doors, these tests would make
// Go compile both doors again.
package refusaltest

import (
	"bufio"
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// effect says what a write that fails with an error has done.
type effect bool

const (
	nothing   effect = true
	something effect = false // it has taken effect, or may have
)

// refusals classifies every error of package client. The status and the word are those for a single write.
var refusals = map[string]struct {
	err    error
	effect effect
	status int
	word   string
}{
	"AmbiguousError":    {&client.AmbiguousError{Cause: client.ErrClosed}, something, 520, "ERR"},
	"ErrResultNotKept":  {client.ErrResultNotKept, something, 409, "ERR"},
	"ErrSessionExpired": {client.ErrSessionExpired, something, 409, "ERR"},
	"InternalError":     {&client.InternalError{}, something, 520, "ERR"},
	"ResultError":       {&client.ResultError{Cause: io.EOF}, something, 520, "ERR"},

	"ConflictError":        {&client.ConflictError{Cause: context.DeadlineExceeded}, nothing, 409, "TRYAGAIN"},
	"DeadlineError":        {&client.DeadlineError{}, nothing, 504, "TRYAGAIN"},
	"ErrClosed":            {client.ErrClosed, nothing, 503, "TRYAGAIN"},
	"OverloadedError":      {&client.OverloadedError{}, nothing, 503, "TRYAGAIN"},
	"RateLimitError":       {&client.RateLimitError{RetryAfter: time.Hour}, nothing, 429, "TRYAGAIN"},
	"SpanUnavailableError": {&client.SpanUnavailableError{Cause: io.EOF}, nothing, 503, "TRYAGAIN"},
	"UnavailableError":     {&client.UnavailableError{}, nothing, 503, "TRYAGAIN"},

	"AuthenticationError":       {&client.AuthenticationError{}, nothing, 401, "NOAUTH"},
	"ClockOffsetError":          {&client.ClockOffsetError{}, nothing, 400, "ERR"},
	"ConditionError":            {&client.ConditionError{}, nothing, 412, "ERR"},
	"DeniedError":               {&client.DeniedError{}, nothing, 403, "NOPERM"},
	"DiskFullError":             {&client.DiskFullError{}, nothing, 507, "OOM"},
	"EndedError":                {&client.EndedError{}, nothing, 409, "ERR"},
	"ErrFuelExhausted":          {client.ErrFuelExhausted, nothing, 422, "ERR"},
	"ErrKeyReused":              {client.ErrKeyReused, nothing, 422, "ERR"},
	"ErrNotFound":               {client.ErrNotFound, nothing, 404, "ERR"},
	"ErrNotOneGroup":            {client.ErrNotOneGroup, nothing, 422, "CROSSSLOT"},
	"ErrPermission":             {client.ErrPermission, nothing, 403, "NOPERM"},
	"FuelError":                 {&client.FuelError{}, nothing, 422, "ERR"},
	"FunctionError":             {&client.FunctionError{}, nothing, 422, "ERR"},
	"FunctionNotFoundError":     {&client.FunctionNotFoundError{}, nothing, 404, "ERR"},
	"InvalidArgumentError":      {&client.InvalidArgumentError{}, nothing, 400, "ERR"},
	"KeyspaceExistsError":       {&client.KeyspaceExistsError{}, nothing, 409, "ERR"},
	"KeyspaceNotFoundError":     {&client.KeyspaceNotFoundError{}, nothing, 404, "ERR"},
	"LimitError":                {&client.LimitError{}, nothing, 413, "ERR"},
	"NotOneGroupError":          {&client.NotOneGroupError{}, nothing, 422, "CROSSSLOT"},
	"PermissionError":           {&client.PermissionError{}, nothing, 403, "NOPERM"},
	"TimestampUnavailableError": {&client.TimestampUnavailableError{}, nothing, 410, "ERR"},
}

// unreachable are the errors that no frontend passes on. Most belong to operations that none offers. FLUSHDB replaces the
// errors of its BulkWriter, and a frontend ends together with its node, so it never meets another cluster.
var unreachable = []string{
	"BulkError", "ClusterReplacedError", "ContinuationError", "ErrNoTask", "JobError",
	"JobExistsError", "JobNotFoundError", "UserExistsError", "UserNotFoundError",
}

// What makes common clients send a request again.
var (
	// curl --retry repeats any method after these. They include those of urllib3 and of Envoy's gateway-error.
	retriedStatuses = []int{408, 429, 500, 502, 503, 504}
	// go-redis repeats a command, or a whole pipeline if this is its first reply.
	retriedFirst = regexp.MustCompile(`^-(TRYAGAIN|LOADING|READONLY|CLUSTERDOWN|MASTERDOWN|NOREPLICAS|ERR max number of clients) `)
	// redis-py takes these for a lost connection, and repeats a whole pipeline if any reply is one.
	retriedAnywhere = regexp.MustCompile(`^-(NOAUTH|WRONGPASS|LOADING|ERR max number of clients) `)
)

// TestEveryErrorIsClassified: a new error of package client needs a row in refusals (rule U16).
func TestEveryErrorIsClassified(t *testing.T) {
	files, err := filepath.Glob("../../../client/*.go")
	require.NoError(t, err)
	isError := regexp.MustCompile(`^(Err[A-Z]\w*|[A-Z]\w*Error)$`)
	var declared []string
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				declared = append(declared, n.Name.Name)
			case *ast.ValueSpec:
				declared = append(declared, n.Names[0].Name)
			case *ast.FuncDecl:
				return false
			}
			return true
		})
	}
	declared = slices.DeleteFunc(declared, func(name string) bool { return !isError.MatchString(name) })
	require.ElementsMatch(t, declared, slices.AppendSeq(slices.Clone(unreachable), maps.Keys(refusals)))
}

// TestHTTPRefusals: only a write without effect gets a status that clients retry, and a refused watch keeps its position
// (rule U16).
func TestHTTPRefusals(t *testing.T) {
	ask := func(err error, request string, headers ...string) *httptest.ResponseRecorder {
		method, path, _ := strings.Cut(request, " ")
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost"+path, nil)
		for _, h := range headers {
			name, value, _ := strings.Cut(h, ": ")
			r.Header.Set(name, value)
		}
		httpdoor.New(httpdoor.Options{Client: refusing(err)}).ServeHTTP(w, r)
		return w
	}
	for name, c := range refusals {
		t.Run(name, func(t *testing.T) {
			unknown := &client.AmbiguousError{Cause: c.err}
			for _, write := range []string{"PUT /v1/kv/k", "DELETE /v1/keyspaces/k", "PATCH /v1/keyspaces/k", "POST /v1/call/f", "POST /v1/txn"} {
				w := ask(c.err, write)
				require.Equal(t, c.status, w.Code, write)
				if slices.Contains(retriedStatuses, w.Code) || w.Header().Get("Retry-After") != "" {
					require.Equal(t, nothing, c.effect, write)
				}
				w = ask(unknown, write)
				require.NotContains(t, retriedStatuses, w.Code, write)
				require.Empty(t, w.Header().Get("Retry-After"))
				require.Contains(t, w.Body.String(), `"outcome_unknown"`)
			}
			require.Equal(t, http.StatusGatewayTimeout, ask(unknown, "POST /v1/call/f", "Idempotency-Key: id").Code, "a retry finds out")
			require.Equal(t, ask(c.err, "GET /v1/kv/k").Code, ask(c.err, "POST /v1/query/k").Code, "both only read")

			for _, w := range []*httptest.ResponseRecorder{
				ask(c.err, "GET /v1/watch/k?last_event_id=first", "Accept: text/event-stream", "Last-Event-ID: last"),
				ask(c.err, "GET /v1/watch/k?last_event_id=last", "Accept: text/event-stream"),
			} {
				if c.status == 429 || c.status == 503 || c.status == 504 {
					require.Equal(t, http.StatusOK, w.Code, "an EventSource would give up")
				}
				if w.Code == http.StatusOK {
					require.Contains(t, w.Body.String(), "event: failure\nid: last\n")
				}
			}
		})
	}
	w := ask(client.ErrClosed, "GET /v1/watch/k?last_event_id=a%0Aevent:%20put", "Accept: text/event-stream")
	require.NotContains(t, w.Body.String(), "put", "a parameter must not become a field")
}

// TestRedisRefusals: a reply that clients retry means that no command of its pipeline had an effect (rule U16).
func TestRedisRefusals(t *testing.T) {
	// The client sends the parts 100 ms apart, as over a slow network. ask returns the reply to the INCR.
	ask := func(t *testing.T, pool *doors.Client, parts ...string) (reply string) {
		l, d := simnet.Listen(t), redisdoor.New(redisdoor.Options{Client: pool})
		go func() { _ = d.Serve(l) }()
		defer d.Close(t.Context())
		c, err := simnet.Dial(t)(t.Context(), l.Addr().String())
		require.NoError(t, err)
		defer c.Close()
		for _, part := range parts {
			_, err = io.WriteString(c, part)
			require.NoError(t, err)
			time.Sleep(100 * time.Millisecond)
		}
		before, _, _ := strings.Cut(strings.Join(parts, ""), "INCR")
		in := bufio.NewReader(c)
		for range strings.Count(before, "\n") + 1 {
			reply, err = in.ReadString('\n')
			require.NoError(t, err)
		}
		return reply
	}
	long := strings.Repeat("k", 2000) + "\r\n"
	for name, c := range refusals {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for _, alone := range []string{"INCR a\r\n", "INCR " + long} {
					reply := ask(t, refusing(c.err), alone)
					require.Regexp(t, "^-"+c.word+" ", reply)
					if retriedFirst.MatchString(reply) || retriedAnywhere.MatchString(reply) {
						require.Equal(t, nothing, c.effect)
					}
				}
				require.Regexp(t, "^-ERR it is not known ", ask(t, refusing(&client.AmbiguousError{Cause: c.err}), "INCR a\r\n"))
				require.NotRegexp(t, retriedFirst, ask(t, refusing(c.err), "INCR a\r\nDECR b\r\n"))
				require.NotRegexp(t, retriedFirst, ask(t, refusing(c.err), "INCR "+long, "DECR b\r\n"))
				require.NotRegexp(t, retriedAnywhere, ask(t, refusing(nil, c.err), "DECR b\r\nINCR a\r\n"))
				require.NotRegexp(t, retriedAnywhere, ask(t, refusing(nil, c.err), "DECR "+long, "INCR a\r\n"))
			})
		})
	}
	synctest.Test(t, func(t *testing.T) {
		require.Regexp(t, "^-ERR try again: ", ask(t, refusing(nil), "INCR a\r\nDECR b\r\n"), "the command fails after it has begun")
		require.Regexp(t, "^-NOAUTH ", ask(t, refusing(nil, &client.AuthenticationError{}), "DECR b\r\n", "INCR a\r\n"), "two pipelines")
		require.Regexp(t, "^-NOAUTH ", ask(t, refusing(&client.AuthenticationError{}, nil), "DECR b\r\nINCR a\r\n"), "the rest must not run")
	})
}

// refusing returns a closed pool. Its caller's requests get the errors in turn, and then the last one for ever.
func refusing(errs ...error) *doors.Client {
	pool := doors.NewClient(client.Options{}, &refused{errs: errs})
	pool.Close()
	return pool
}

// refused is an authority and its only caller.
type refused struct {
	doors.Caller
	errs []error
}

func (r *refused) Authenticate(doors.Credentials) (doors.Caller, error) { return r, nil }

func (*refused) AcceptsTokens() bool   { return true }
func (*refused) Check() error          { return nil }
func (*refused) Delegation() string    { return "" }
func (*refused) Refused(string, error) {}

func (r *refused) Admit() error {
	err := r.errs[0]
	if len(r.errs) > 1 {
		r.errs = r.errs[1:]
	}
	return err
}
