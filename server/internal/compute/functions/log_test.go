package functions

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/udf/host"
)

// TestFunctionLogsAreBounded: a node keeps the newest calls of each function, up to a bound for each and for all. A
// reader that continues learns how many calls it missed.
func TestFunctionLogsAreBounded(t *testing.T) {
	f := &Logs{store: 3}
	log := func(function, line string, times int) {
		for range times {
			l := &host.Log{Context: context.Background()}
			l.Write(line)
			f.Add(function, l, &locuspb.LoggedCall{Version: 7}, errors.New("no"))
		}
	}
	read := func(function string, after ...*locuspb.LogPosition) *locuspb.FunctionLogResponse {
		return f.read(&locuspb.FunctionLogRequest{Name: function, After: after, MaxBytes: maxFunctionLogs})
	}
	f.Add("quiet", &host.Log{Context: context.Background()}, &locuspb.LoggedCall{}, nil)
	require.Empty(t, f.by, "a call that logs nothing leaves nothing")
	require.Empty(t, read("quiet").Next)
	for _, err := range []error{context.Canceled, fmt.Errorf("a part: %w", context.Canceled), &api.DeadlineError{Canceled: true}, &api.RetryError{Reason: "the range has moved"}} {
		f.Add("quiet", &host.Log{Context: context.Background()}, &locuspb.LoggedCall{}, err)
		require.Empty(t, f.by, "%v is no failure of the function", err)
	}
	for n, err := range []error{&api.FunctionError{Function: "fails"}, &api.FuelError{}, &api.LimitError{}, api.ErrPermission} {
		f.Add("fails", &host.Log{Context: context.Background()}, &locuspb.LoggedCall{}, err)
		require.Len(t, read("fails").Calls, n+1, "a call that failed is told, though it logged nothing")
	}
	delete(f.by, "fails")
	f.bytes = 0

	log("a", "first", 1)
	got := read("a")
	require.Len(t, got.Calls, 1)
	require.Equal(t, []string{"first"}, got.Calls[0].Lines)
	require.Equal(t, "no", got.Calls[0].Error)
	require.Equal(t, uint64(3), got.Calls[0].StoreId)
	require.Zero(t, got.Calls[0].Missing)
	require.Empty(t, read("a", got.Next...).Calls)

	log("a", strings.Repeat("x", 1000), 1000)
	require.LessOrEqual(t, f.by["a"].bytes(), maxFunctionLog)
	rest := read("a", got.Next...)
	require.Equal(t, 1000, int(rest.Calls[0].Missing)+len(rest.Calls))
	require.Equal(t, 1001, int(read("a").Calls[0].Missing)+len(read("a").Calls))
	require.Empty(t, read("a", rest.Next...).Calls)
	other := &locuspb.LogPosition{StoreId: 3, Run: rest.Next[0].Run + 1, Number: 1001}
	require.Len(t, read("a", other).Calls, len(rest.Calls), "the log of a node that has restarted begins anew")

	small := f.read(&locuspb.FunctionLogRequest{Name: "a", MaxBytes: 5000})
	require.True(t, small.More)
	require.Less(t, len(small.Calls), 5)
	next := read("a", small.Next...)
	require.False(t, next.More)
	require.Zero(t, next.Calls[0].Missing)
	require.Equal(t, len(rest.Calls), len(small.Calls)+len(next.Calls))

	for i := range 100 {
		log("f"+string(rune('A'+i)), strings.Repeat("x", 1000), 250)
	}
	bytes := 0
	for name, l := range f.by {
		require.NotEmpty(t, l.queues[failedOtherwise].calls, name)
		bytes += l.bytes()
	}
	require.Equal(t, bytes, f.bytes)
	require.LessOrEqual(t, f.bytes, maxFunctionLogs)
}

// TestFailuresKeepRoom: a function that also logs its successes does not push its failures out of the log, nor the other
// way round. A reader learns in each place how many calls are missing, in whatever portions it reads.
func TestFailuresKeepRoom(t *testing.T) {
	for name, rare := range map[string]error{"failures": errors.New("no"), "successes": nil} {
		f, frequent := &Logs{store: 3}, errors.New("no")
		if rare != nil {
			frequent = nil
		}
		var early []*locuspb.LogPosition
		for i := range 10_000 {
			l := &host.Log{Context: context.Background()}
			l.Write("word")
			err := frequent
			if i%100 == 50 {
				err = rare
			}
			f.Add("a", l, &locuspb.LoggedCall{Version: uint32(i + 1)}, err)
			if i == 4999 {
				early = f.read(&locuspb.FunctionLogRequest{Name: "a", MaxBytes: maxFunctionLogs}).Next
			}
		}
		require.LessOrEqual(t, f.bytes, maxFunctionLog)
		require.Greater(t, f.bytes, maxFunctionLog*9/10, "the room is used")
		for _, c := range []struct {
			after []*locuspb.LogPosition
			calls int
			rare  int
		}{{nil, 10_000, 100}, {early, 5000, 50}} {
			for _, size := range []uint64{maxFunctionLogs, 5000} {
				calls := 0
				found := 0
				after := c.after
				for more := true; more; {
					got := f.read(&locuspb.FunctionLogRequest{Name: "a", After: after, MaxBytes: size})
					for _, call := range got.Calls {
						calls += 1 + int(call.Missing)
						require.Equal(t, 10_000-c.calls+calls, int(call.Version), "in the order of the calls")
						if (call.Error != "") == (rare != nil) {
							found++
						}
					}
					after, more = got.Next, got.More
				}
				require.Equal(t, c.calls, calls, name)
				require.Equal(t, c.rare, found, name)
				require.Empty(t, f.read(&locuspb.FunctionLogRequest{Name: "a", After: after, MaxBytes: size}).Calls)
			}
		}
	}
}

// TestACrashOutlastsAFlood: neither a function's own refusals, nor other failures, nor successes push out its one
// panic, or its one error without a code.
func TestACrashOutlastsAFlood(t *testing.T) {
	f := &Logs{}
	add := func(err error) {
		l := &host.Log{Context: context.Background()}
		l.Write("word")
		f.Add("a", l, &locuspb.LoggedCall{}, err)
	}
	add(nil)
	add(&api.FunctionError{Code: trapCode, Message: "panic"})
	add(&api.FunctionError{Message: "not caught"})
	for range 2000 {
		add(&api.FunctionError{Code: 1, Message: "seat taken"})
		add(&api.FuelError{})
		add(nil)
	}
	calls := f.read(&locuspb.FunctionLogRequest{Name: "a", MaxBytes: maxFunctionLogs}).Calls
	require.Equal(t, "trap", calls[0].Failure)
	require.EqualValues(t, 1, calls[0].Missing)
	require.Contains(t, calls[1].Error, "not caught")
	last := calls[len(calls)-3:]
	require.Equal(t, []string{"function", "fuel", ""}, []string{last[0].Failure, last[1].Failure, last[2].Failure})
}

// TestErrorHasLog: a function's own error carries the last lines that the call logged, as many as a range keeps with
// the error.
func TestErrorHasLog(t *testing.T) {
	own := &api.FunctionError{Function: "f", Code: 1, Message: "no"}
	l := &host.Log{Context: context.Background()}
	require.Same(t, own, WithLog(own, l))
	l.Write("one\ntwo")
	require.Equal(t, &api.FunctionError{Function: "f", Code: 1, Message: "no", Log: "one\ntwo"}, WithLog(own, l))
	require.Empty(t, own.Log, "a native function may return one error again and again")
	require.Equal(t, api.ErrNotFound, WithLog(api.ErrNotFound, l))
	for range 5 {
		l.Write(strings.Repeat("x", 1000))
	}
	require.Equal(t, strings.Repeat("x", 1000)+"\n"+strings.Repeat("x", 1000), WithLog(own, l).(*api.FunctionError).Log)
	l = &host.Log{Context: context.Background()}
	l.Write("one")
	for _, c := range []struct{ err, want error }{
		{&api.FuelError{Function: "f", Limit: 7}, &api.FuelError{Function: "f", Limit: 7, Log: "one"}},
		{&api.LimitError{What: "a result", Limit: 7, Got: 8}, &api.LimitError{What: "a result", Limit: 7, Got: 8, Log: "one"}},
		{&keys.LimitError{What: "value length", Limit: 7, Got: 8}, &api.LimitError{What: "value length", Limit: 7, Got: 8, Log: "one"}},
		{&api.PermissionError{Function: "f", Action: "read", Key: []byte("k")}, &api.PermissionError{Function: "f", Action: "read", Key: []byte("k"), Log: "one"}},
	} {
		require.Equal(t, c.want, WithLog(c.err, l))
	}
	own.Message = strings.Repeat("m", 4000)
	require.Empty(t, WithLog(own, l).(*api.FunctionError).Log)
}

// TestLogOfAnApp: the log of an app has the calls of its functions in their order, in whatever portions it is read. A
// chatty function loses only its own calls.
func TestLogOfAnApp(t *testing.T) {
	f := &Logs{store: 3}
	var added uint32
	add := func(function string, err error) {
		l := &host.Log{Context: context.Background()}
		l.Write("word")
		added++
		f.Add(function, l, &locuspb.LoggedCall{Version: added}, err)
	}
	const chatter = 5000
	add("shop:rare", &api.FuelError{})
	add("shop-eu:other", &api.FuelError{})
	add("shop", &api.FuelError{})
	for i := range chatter {
		add("shop:chatty", nil)
		if i%1000 == 999 {
			add("shop:rare", &api.FunctionError{Code: 1})
		}
	}

	calls := make(map[string]uint64)
	missing := make(map[string]uint64)
	var last uint32
	req := &locuspb.FunctionLogRequest{Name: "shop:*", MaxBytes: 5000}
	for more := true; more; {
		got := f.read(req)
		require.True(t, got.OfApp)
		for _, c := range got.Calls {
			require.Greater(t, c.Version, last)
			last = c.Version
			calls[c.Function] += 1 + c.Missing
			missing[c.Function] += c.Missing
		}
		req.After, more = got.Next, got.More
	}
	require.Equal(t, map[string]uint64{"shop:rare": 6, "shop:chatty": chatter}, calls)
	require.Zero(t, missing["shop:rare"])
	require.NotZero(t, missing["shop:chatty"])
	require.Empty(t, f.read(req).Calls)

	latest := f.read(&locuspb.FunctionLogRequest{Name: "shop:*", MaxBytes: 5000, LatestErrors: true}).Calls
	require.Len(t, latest, 2, "one of each kind")
	require.Equal(t, []uint32{added, 1}, []uint32{latest[0].Version, latest[1].Version})
}
