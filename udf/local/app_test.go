//go:build integration

package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/udf/guestcache"
)

// play runs lines such as "STEP -> RESULT" and "STEP -> error: PART".
func play(t *testing.T, module []byte, story string) {
	app, err := OpenApp(t.Context(), module, guestcache.Dir())
	require.NoError(t, err)
	for line := range strings.Lines(strings.TrimSpace(story)) {
		step, want, _ := strings.Cut(strings.TrimSpace(line), " -> ")
		words := strings.Fields(step)
		var report *Report
		if step[0] == '.' {
			report, err = app.Step(t.Context(), words[0], words[1:]...)
		} else {
			report, err = app.Call(t.Context(), Options{Function: words[0], Argument: []byte(words[1]), Caller: "ann"})
		}
		if failed, ok := errors.AsType[*api.FunctionError](err); ok {
			err = errors.New(err.Error() + " " + failed.Data)
		}
		if part, fails := strings.CutPrefix(want, "error: "); fails {
			assert.ErrorContains(t, err, part, step)
		} else if assert.NoError(t, err, step) && want != "" {
			assert.JSONEq(t, want, string(report.Result), step)
		}
	}
}

func TestAppInGo(t *testing.T) {
	chores := ""
	for id := 1; id <= 250; id++ {
		chores += fmt.Sprintf(` {"id":%d}`, id)
	}
	play(t, goguest.Module(t, "udf/guest/app/testdata/tickets"), `
		.put seats {"id":6,"price":1} {"id":7} -> error: price
		.put stools {} -> error: the tables are ["chores" "orders" "seats"]
		.rows seats -> []
		.put seats {"id":7,"price":30,"unknown":1}
		reserve {"id":0} -> error: (400): invalid argument: id: it must be positive {"issues":[
		reserve {"id":7,"buyer":"ann"} -> {"id":7,"price":30,"buyer":"ann"}
		reserve {"id":7,"buyer":"bob"} -> error: (1): the seat is not free {"id":7}
		.jobs mail -> ["To ann"]
		count "sold" -> 1
		.advance 599s
		mine null -> [7]
		.advance 1s
		.rows seats -> [{"id":7,"price":30,"unknown":1}]
		count "sold" -> 0
		tick 20
		.advance 18s
		count "ticks" -> 19
		visit "1.5" -> 0
		visit "NaN" -> error: cannot contain NaN
		buy {"id":"1"} -> error: the field "tenant"
		buy {"tenant":"a","id":"1","to":"b"} -> error: confined
		buy {"tenant":"a","id":"1"}
		own {"tenant":"acme"} -> "acme"
		own {"TENANT":"acme"} -> "acme"
		own {"tenant":"Acme"} -> error: (400): invalid argument: tenant: its decoding or validation has changed the partition
		own {"tenant":"acme\t"} -> error: has changed the partition
		loose {"tenant":"acme"} -> true
		loose {"tenant":"Acme"} -> error: has changed the partition
		embedded {"tenant":"acme"} -> true
		embedded {"tenant":"Acme"} -> error: has changed the partition
		embedded {"tenant":"none"} -> error: has changed the partition
		blind {"tenant":"Acme","id":1} -> true
		wide {"tenant":"Acme"} -> "acme"
		org {"org":{"id":1}} -> ""
		org {"org":{"id":0}} -> error: has changed the partition
		.advance 29d
		count "nights" -> 29
		.rows orders -> [{"tenant":"a","id":"1"}]
		.advance 1d
		.rows orders -> []
		tour null -> ["duplicate",[{"tenant":"t","id":"1"},null],1,true]
		.put chores {"id":1}
		reopen 1 -> 1
		.put chores`+chores+`
		scan {} -> [250,250]
		scan {"Offset":10,"Limit":150} -> [150,160]
		countBefore 5 -> 4
		countBefore null -> error: a bound of the query is null or a nil pointer
		scan {"Limit":-1} -> error: the limit is negative
		scan {"Index":"missing"} -> error: missing
		.reset
		count "nights" -> 0`)
}

func TestWhatFollowsACall(t *testing.T) {
	play(t, appguest.Module(`{"tables":[{"name":"t","key":["p:string"],"partition":"p"}],"queues":["q"],`+
		`"functions":[{"name":"post","partition":"p"},{"name":"do"},{"name":"fail"},{"name":"spin"}]}`,
		`post=[{"op":"queue.enqueue","queue":"q","payload":$}]`,
		`fail=[{"op":"queue.enqueue","queue":"q","payload":1},{"op":"table.update","table":":t","key":["a"],"set":{}}]`,
		`spin=[{"op":"call.later","function":":spin"}]`), `
		post {"p":"a"}
		do {"ops":[{"op":"call.later","function":":fail"}]} -> error: "app:fail" failed
		.jobs q -> [{"p":"a"}]
		spin null -> error: end the cycle`)
}

func TestCancelOfALaterCall(t *testing.T) {
	module := appguest.Module(`{"queues":["q"],"functions":[{"name":"post"},{"name":"plan"},{"name":"cancel"}]}`,
		`post=[{"op":"queue.enqueue","queue":"q","payload":$}]`,
		`plan=[{"op":"call.later","function":":post","argument":$,"delay":"1m"}]`,
		`cancel=[{"op":"call.cancel","id":$}]`)
	app, err := OpenApp(t.Context(), module, guestcache.Dir())
	require.NoError(t, err)
	call := func(function, argument string) []byte {
		report, err := app.Call(t.Context(), Options{Function: function, Argument: []byte(argument)})
		require.NoError(t, err)
		return report.Result
	}

	call("plan", "1")
	var planned []struct{ ID json.RawMessage }
	require.NoError(t, json.Unmarshal(call("plan", "2"), &planned))
	call("cancel", string(planned[0].ID))
	_, err = app.Step(t.Context(), ".advance", "1h")
	require.NoError(t, err)
	jobs, err := app.Step(t.Context(), ".jobs", "q")
	require.NoError(t, err)
	require.JSONEq(t, "[1]", string(jobs.Result))
}

func TestRename(t *testing.T) {
	module := appguest.Module(`{"tables":[{"name":"t","key":["p:string"]}],"functions":[{"name":"fail"}]}`, "fail=!7no")
	app, err := OpenApp(t.Context(), module, guestcache.Dir())
	require.NoError(t, err)
	require.ErrorContains(t, app.Rename("a:b"), "cannot be the name of an app")
	require.NoError(t, app.Rename("shop"))
	_, err = app.Step(t.Context(), ".put", "t", `{"p":"a"}`)
	require.NoError(t, err)
	_, err = app.Call(t.Context(), Options{Function: "fail", Argument: []byte("null")})
	require.ErrorContains(t, err, `"shop:fail" failed`)
}

func TestAnExpiryCallsTriggers(t *testing.T) {
	play(t, appguest.Module(`{"tables":[{"name":"t","key":["p:string"],"ttl":"1m"}],"queues":["q"],`+
		`"functions":[{"name":"tally","trigger":"t"}]}`, `tally=[{"op":"queue.enqueue","queue":"q","payload":1}]`), `
		.put t {"p":"a"}
		.advance 59s
		.put t {"p":"b"}
		.jobs q -> [1,1]
		.advance 1s
		.jobs q -> [1,1,1]
		.advance 1h
		.jobs q -> [1,1,1,1]`)
}

func TestMigrate(t *testing.T) {
	play(t, appguest.Module(`{"tables":[{"name":"t","fields":["id:integer","title:string"],"key":["id"]}],
		"functions":[{"name":"first"},{"name":"last"}],
		"migrations":[{"name":"first","table":"t"},{"name":"last","table":"t"}]}`,
		`first=[{"op":"table.update","table":":t","key":[1],"set":{"title":"a"}}]`,
		`last=[{"op":"table.put","table":":t","record":{"id":1,"title":"b"}}]`), `
		.put t {"id":1,"name":"a"} -> error: the field "name" is not declared
		.migrate first {"id":1,"name":"a"}
		.rows t -> [{"id":1,"name":"a","title":"a"}]
		.migrate last
		.rows t -> [{"id":1,"title":"b"}]
		.migrate last {"id":2} -> error: after the migration, the row (2): the field "title" is missing
		.reset
		.migrate first {"id":2} -> error: the row (2):
		.migrate last -> error: has added the row (1) to its own table
		.migrate other -> error: the steps are`)
}
