package functions

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/udf/host"
)

const (
	// maxFunctionLog bounds the log of one function, in bytes. Successes and each kind of failure have an equal claim
	// to it; the newest calls of each kind stay.
	maxFunctionLog = 256 << 10
	// maxFunctionLogs bounds the logs of all functions. When it is exceeded, the largest logs are cut.
	maxFunctionLogs = 8 << 20
	// loggedCallOverhead is added to the size of a call's strings, and lineOverhead to that of each line.
	loggedCallOverhead = 256
	lineOverhead       = 16
)

// Logs keeps, in memory, what the latest calls on this node have logged.
type Logs struct {
	store ids.StoreID
	mu    sync.Mutex
	by    map[string]*functionLog
	bytes int
	added uint64 // calls of all functions
}

// functionLog holds the latest calls of one function that have logged something, or failed. Each outcome has its own
// queue, so that a flood of successes or of the function's own errors does not push out a rare crash.
type functionLog struct {
	run    uint64 // random id of this log: after a restart the numbers start at 1 again
	last   uint64 // number of the newest call
	queues [outcomes]loggedCalls
}

// The outcomes are the kinds of failure, and these.
const (
	succeeded = failures + iota
	// failedWithoutCode is an error that a function has passed on, such as an exception that it did not catch. It is
	// kept apart from the errors with a code, with which functions routinely refuse calls.
	failedWithoutCode
	outcomes
)

func (l *functionLog) bytes() (n int) {
	for i := range l.queues {
		n += l.queues[i].bytes
	}
	return n
}

// loggedCalls is a queue of calls, the oldest first.
type loggedCalls struct {
	calls []numberedCall
	bytes int
}

type numberedCall struct {
	number uint64 // among the calls of its function
	order  uint64 // among the calls of all functions
	*locuspb.LoggedCall
}

func (q *loggedCalls) push(c numberedCall) {
	q.calls = append(q.calls, c)
	q.bytes += loggedBytes(c.LoggedCall)
}

func (q *loggedCalls) pop() {
	q.bytes -= loggedBytes(q.calls[0].LoggedCall)
	q.calls[0] = numberedCall{}
	q.calls = q.calls[1:]
}

// after returns the calls with a number above n.
func (q *loggedCalls) after(n uint64) []numberedCall {
	return q.calls[sort.Search(len(q.calls), func(i int) bool { return q.calls[i].number > n }):]
}

// worthKeeping reports whether a call belongs in the log: it has logged something, or the function has failed. A
// caller that has gone, or a range that has moved, is not a failure of the function.
func worthKeeping(l *host.Log, err error) bool {
	return l.HasLines() || err != nil && !errors.Is(err, context.Canceled) && failureOf(err) != failedOtherwise
}

// Add adds a call to the log, if it is worth keeping. c says where the call ran.
func (f *Logs) Add(function string, l *host.Log, c *locuspb.LoggedCall, err error) {
	if !worthKeeping(l, err) {
		return
	}
	c.Function = function
	c.StoreId = uint64(f.store)
	c.UnixMillis = time.Now().UnixMilli()
	c.Lines = l.Lines()
	outcome := succeeded
	if err != nil {
		outcome = failureOf(err)
		c.Error, c.Failure = api.Text(err.Error()), failureNames[outcome]
	}
	if own, ok := errors.AsType[*api.FunctionError](err); ok && own.Code == 0 {
		outcome = failedWithoutCode
	}
	c.Span = proto.CloneOf(c.Span) // it may be a part of a large request
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.by == nil {
		f.by = make(map[string]*functionLog)
	}
	log := f.by[function]
	if log == nil {
		log = &functionLog{run: rand.Uint64()}
		f.by[function] = log
	}
	log.last++
	f.added++
	log.queues[outcome].push(numberedCall{log.last, f.added, c})
	f.bytes += loggedBytes(c)
	f.shorten(log, maxFunctionLog)
	if f.bytes <= maxFunctionLogs {
		return
	}
	// Freeing an eighth spreads the visit of all logs over thousands of calls.
	for limit := maxFunctionLog / 2; f.bytes > maxFunctionLogs/8*7; limit /= 2 {
		for _, l := range f.by {
			f.shorten(l, limit)
		}
	}
}

// maxErrorLog bounds the log that an error carries, and errorBytes the log together with the error's own strings. A
// range keeps the answer to a refused command for a retry only if it is no larger than 4 KiB (raftstore/evaluate.go).
const (
	maxErrorLog = 2 << 10
	errorBytes  = 3 << 10
)

// WithLog adds the last lines of the call's log to an error that says why the function has failed: its own error, a
// crash, a limit, or a key that it may not access. It changes a copy, because a native function may return the same
// error value again.
func WithLog(err error, l *host.Log) error {
	if !l.HasLines() {
		return err
	}
	if api.CodeOf(err) == api.CodeLimit { // it may be wrapped, or a *keys.LimitError
		err = api.FromProto(api.ToProto(err))
	}
	switch own := err.(type) {
	case *api.FunctionError:
		with := *own
		with.Log = lastLines(l, len(own.Function)+len(own.Message))
		return &with
	case *api.FuelError:
		with := *own
		with.Log = lastLines(l, len(own.Function))
		return &with
	case *api.LimitError:
		with := *own
		with.Log = lastLines(l, len(own.What))
		return &with
	case *api.PermissionError:
		with, size := *own, len(own.Function)+len(own.Keyspace)+len(own.Key)+len(own.Reason)
		for _, p := range own.Prefixes {
			size += len(p)
		}
		with.Log = lastLines(l, size)
		return &with
	}
	return err
}

// lastLines returns as many trailing log lines as fit into an error whose own strings take size bytes.
func lastLines(l *host.Log, size int) string {
	room := min(maxErrorLog, errorBytes-size)
	lines := l.Lines()
	from := len(lines)
	for ; from > 0 && len(lines[from-1]) < room; from-- {
		room -= len(lines[from-1]) + 1
	}
	return strings.Join(lines[from:], "\n")
}

// shorten deletes calls until a log has at most limit bytes: each time the oldest one of the kind that takes most room.
// REQUIRES: mu.
func (f *Logs) shorten(log *functionLog, limit int) {
	before := log.bytes()
	for log.bytes() > limit {
		largest := &log.queues[0]
		for i := range log.queues {
			if log.queues[i].bytes > largest.bytes {
				largest = &log.queues[i]
			}
		}
		largest.pop()
	}
	f.bytes -= before - log.bytes()
}

func loggedBytes(c *locuspb.LoggedCall) int {
	n := loggedCallOverhead + len(c.Keyspace) + len(c.Key) + len(c.CallId) + len(c.Error) + len(c.Span.GetStart()) + len(c.Span.GetEnd())
	for _, line := range c.Lines {
		n += lineOverhead + len(line)
	}
	n += lineOverhead * len(c.Keyspaces) // the names belong to the function
	return n
}

// AppOfLog returns the app in the name of a log such as "shop:*", which has the calls of all its functions.
func AppOfLog(name string) (app string, ok bool) { return strings.CutSuffix(name, ":*") }

// read returns the calls of a function or an app on this node, after the positions of the request and the oldest first.
// Each function has a position of its own, so that a reader learns whose calls it has missed.
func (f *Logs) read(req *locuspb.FunctionLogRequest) *locuspb.FunctionLogResponse {
	resp := &locuspb.FunctionLogResponse{}
	_, resp.OfApp = AppOfLog(req.Name)
	after := make(map[uint64]uint64) // by run
	for _, p := range req.After {
		if p.StoreId == uint64(f.store) {
			after[p.Run] = p.Number
		}
	}

	// The kept calls never change, so they are sorted without the lock, for which calls of functions wait.
	var calls []numberedCall
	next := make(map[string]*locuspb.LogPosition)
	f.mu.Lock()
	for name, log := range f.named(req.Name) {
		p := &locuspb.LogPosition{StoreId: uint64(f.store), Run: log.run, Number: min(after[log.run], log.last)}
		next[name] = p
		resp.Next = append(resp.Next, p)
		for kind, q := range log.queues {
			if !req.LatestErrors {
				calls = append(calls, q.after(p.Number)...)
			} else if failure(kind) != succeeded && len(q.calls) > 0 {
				calls = append(calls, q.calls[len(q.calls)-1])
			}
		}
	}
	f.mu.Unlock()
	slices.SortFunc(calls, func(a, b numberedCall) int { return cmp.Compare(a.order, b.order) })
	if req.LatestErrors { // if they do not all fit, the oldest are left out
		slices.Reverse(calls)
	}

	size := 0
	for _, c := range calls {
		if size += loggedBytes(c.LoggedCall); size > int(req.MaxBytes) && len(resp.Calls) > 0 {
			resp.More = true
			break
		}
		if !req.LatestErrors {
			p := next[c.Function]
			c.LoggedCall = withMissing(c.LoggedCall, c.number-p.Number-1)
			p.Number = c.number
		}
		resp.Calls = append(resp.Calls, c.LoggedCall)
	}
	return resp
}

// named returns the log of a function, or the logs of an app, by function. REQUIRES: mu.
func (f *Logs) named(name string) map[string]*functionLog {
	logs := make(map[string]*functionLog)
	if app, ok := AppOfLog(name); ok {
		for function, log := range f.by {
			if strings.HasPrefix(function, app+":") {
				logs[function] = log
			}
		}
	} else if f.by[name] != nil {
		logs[name] = f.by[name]
	}
	return logs
}

// withMissing returns a call that says how many calls before it are missing. If there are any it is a copy, because all
// answers share the calls that are kept.
func withMissing(c *locuspb.LoggedCall, n uint64) *locuspb.LoggedCall {
	if n == 0 {
		return c
	}
	c = proto.CloneOf(c)
	c.Missing = n
	return c
}

// Exists returns *api.FunctionNotFoundError if there is no function of a name.
func (f *Manager) Exists(ctx context.Context, name string) error {
	if _, native := f.Native.Lookup(name); native || len(f.Map.FunctionVersions(name)) > 0 {
		return nil
	}
	list, err := f.List(ctx, name)
	if err == nil && len(list) == 0 {
		err = &api.FunctionNotFoundError{Name: name}
	}
	return err
}
