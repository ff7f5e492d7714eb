package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// This function touches no key, so any node can run it, and the DB itself is the target.
func ExampleFunc_Call() {
	_, db := startNode()
	square := client.NewFunc[int64, int64]("square")
	fmt.Println(square.Call(ctx, db, 5))
	// Output: 25 <nil>
}

// A function on a group reads and writes the keys of the group, atomically and exactly once.
func ExampleFunc_Call_group() {
	_, ks := newKeyspace("accounts", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}})
	must(ks.Put(ctx, []byte("bank/ann"), binary.BigEndian.AppendUint64(nil, 100)))

	move := client.NewFunc[Move, uint64]("move")
	bank := ks.Group([]byte("bank/"))
	fmt.Println(move.Call(ctx, bank, Move{From: "bank/ann", To: "bank/bob", Amount: 30}))

	// If the function returns an error, nothing is written.
	_, err := move.Call(ctx, bank, Move{From: "bank/ann", To: "bank/bob", Amount: 1000})
	var refused *client.FunctionError
	if errors.As(err, &refused) {
		fmt.Println(refused.Code, refused.Message)
	}
	_, err = move.Call(ctx, bank, Move{From: "bank/ann", To: "elsewhere/bob", Amount: 1})
	fmt.Println(errors.Is(err, client.ErrNotOneGroup))
	// Output:
	// 70 <nil>
	// 1 bank/ann has only 70
	// true
}

// A long call with Optimistic does not delay the other writes of its range.
func ExampleOptimistic() {
	_, db := startNode()
	counter := client.NewFunc[int64, int64]("counter")
	sum := must(counter.Call(ctx, db.Keyspace("default").Key([]byte("slow")), 5, client.Optimistic()))
	fmt.Println(sum)
	// Output: 5
}

// A read-only call has no effect, so it is safe to repeat after any error.
func ExampleReadOnly() {
	_, db := startNode()
	counter := client.NewFunc[int64, int64]("counter")
	_, err := counter.Call(ctx, db.Keyspace("default").Key([]byte("untouched")), 1, client.ReadOnly())
	fmt.Println(errors.As(err, new(*client.InvalidArgumentError)))
	// Output: true
}

func ExampleFunc_Do() {
	_, db := startNode()
	ks := db.Keyspace("default")
	counter := client.NewFunc[int64, int64]("counter")
	visits := ks.Key([]byte("clicks"))

	r := must(counter.Do(ctx, visits, 10, client.DryRun()))
	fmt.Println(r.Value, string(r.Writes[0].Key), string(r.Writes[0].Value))
	_, err := ks.Get(ctx, []byte("clicks"))
	fmt.Println(errors.Is(err, client.ErrNotFound))

	r = must(counter.Do(ctx, visits, 10))
	item := must(ks.Get(ctx, []byte("clicks")))
	fmt.Println(r.Value, string(item.Value), r.Timestamp == item.Timestamp, r.Fuel > 0, r.Version)
	// Output:
	// 10 clicks 10
	// true
	// 10 10 true true 0
}

// Arguments and results are encoded as JSON, unless the function was declared with another codec.
func ExampleNewFunc() {
	_, db := startNode()
	shout := client.NewFunc[*wrapperspb.StringValue, *wrapperspb.StringValue]("shout", client.Proto)
	fmt.Println(must(shout.Call(ctx, db, wrapperspb.String("hello"))).Value)

	_, err := client.NewFunc[string, string]("shout", client.Raw).Call(ctx, db, "hello")
	fmt.Println(err)
	_, err = client.NewFunc[int, int]("square", client.JSON, client.Version(7)).Call(ctx, db, 5)
	var missing *client.FunctionNotFoundError
	fmt.Println(errors.As(err, &missing), missing.Version)
	// Output:
	// hello!
	// locus: function "shout" takes codec proto, not raw
	// true 7
}

// A range function runs on the nodes that hold the records, on all ranges at one timestamp. Only its result travels
// over the network.
func ExampleRangeFunc_Run() {
	_, ks := newKeyspace("run", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k3"), []byte("k6")}})
	for i := range 10 {
		must(ks.Put(ctx, fmt.Appendf(nil, "k%d", i), []byte("12345")))
	}
	count := client.NewRangeFunc[any, Count]("count")
	fmt.Println(count.Run(ctx, ks.All(), nil))
	fmt.Println(count.Run(ctx, ks.Span([]byte("k2"), []byte("k8")), nil))

	at := must(ks.Delete(ctx, []byte("k0")))
	fmt.Println(count.Run(ctx, ks.All(), nil, client.AtTimestamp(at-1)))

	var last client.Progress
	r := must(count.Do(ctx, ks.All(), nil, client.OnProgress(func(p client.Progress) { last = p })))
	fmt.Println(r.Value, r.Timestamp >= at, last.RangesDone, last.RangesTotal, last.Records)
	// Output:
	// {10 50} <nil>
	// {6 30} <nil>
	// {10 50} <nil>
	// {9 45} true 3 3 9
}

// The outputs of a map function are yielded while the nodes produce them.
func ExampleRangeFunc_Stream() {
	_, ks := newKeyspace("people", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("c"), []byte("e")}})
	for name, age := range map[string]int{"ann": 40, "bob": 12, "cem": 18, "dot": 7, "eve": 64} {
		must(ks.Put(ctx, []byte(name), fmt.Appendf(nil, `{"age":%d}`, age)))
	}
	adults := client.NewRangeFunc[int, Person]("adults")
	for p, err := range adults.Stream(ctx, ks.All(), 18) {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(p.Name, p.Age)
	}
	// Unordered output:
	// ann 40
	// cem 18
	// eve 64
}

func ExampleKeyOrder() {
	_, ks := newKeyspace("in-order", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("c"), []byte("e")}})
	for _, k := range []string{"a", "b", "c", "d", "e"} {
		must(ks.Put(ctx, []byte(k), []byte("some text")))
	}
	find := client.NewRangeFunc[string, string]("find")
	for key, err := range find.Stream(ctx, ks.All(), "text", client.KeyOrder()) {
		fmt.Println(key, err)
		if key == "c" {
			break // ends the work on every node
		}
	}
	// Output:
	// a <nil>
	// b <nil>
	// c <nil>
}

// A process stores the last continuation of its stream. If it ends in the middle, another process continues from
// there.
func ExampleContinue() {
	_, ks := newKeyspace("continue", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("c"), []byte("e")}})
	for _, k := range []string{"a", "b", "c", "d", "e"} {
		must(ks.Put(ctx, []byte(k), []byte("some text")))
	}
	find := client.NewRangeFunc[string, string]("find")
	var at client.Continuation
	keep := client.OnContinuation(func(c client.Continuation) { at = bytes.Clone(c) })
	for key, err := range find.Stream(ctx, ks.All(), "text", client.KeyOrder(), keep) {
		fmt.Println(key, err)
		if key == "c" {
			break // after the first page, of a and b, and in the second one
		}
	}
	must(ks.Put(ctx, []byte("f"), []byte("text that came later")))

	fmt.Println("and later", at.Timestamp() > 0)
	for key, err := range find.Stream(ctx, ks.All(), "text", client.KeyOrder(), client.Continue(at)) {
		fmt.Println(key, err)
	}
	_, err := find.Run(ctx, ks.All(), "other", client.Continue(at))
	var refused *client.ContinuationError
	fmt.Println(errors.As(err, &refused))
	// Output:
	// a <nil>
	// b <nil>
	// c <nil>
	// and later true
	// c <nil>
	// d <nil>
	// e <nil>
	// true
}

func ExampleExplain() {
	_, ks := newKeyspace("explain", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k3"), []byte("k6")}})
	for i := range 10 {
		must(ks.Put(ctx, fmt.Appendf(nil, "k%d", i), []byte("12345")))
	}
	before := func(p client.Plan) {
		fmt.Println(len(p.Ranges), "ranges; in the sample", p.Sample.Records, "records")
		if p.Records() > 0 { // by what nodes reported last: of a keyspace that is new nothing may be known
			_ = p.Fuel()
		}
	}
	after := func(ranges []client.RangeAccount) {
		for i, r := range ranges {
			fmt.Println(i, r.Records, r.Requests > 0)
		}
	}
	count := client.NewRangeFunc[any, Count]("count")
	fmt.Println(count.Run(ctx, ks.All(), nil, client.Explain(before, after)))
	// Output:
	// 3 ranges; in the sample 10 records
	// 0 3 true
	// 1 3 true
	// 2 4 true
	// {10 50} <nil>
}

// A registered WebAssembly module is stored in the cluster, and every node can run it.
func ExampleDB_RegisterFunction() {
	db, ks := newKeyspace("modules", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("1"), []byte(`{"delay":40}`)))
	must(ks.Put(ctx, []byte("2"), []byte(`{"delay":2}`)))

	module := must(os.ReadFile("../examples/guests/c/fieldsum.wasm"))
	info := must(db.RegisterFunction(ctx, "fieldsum", module))
	fmt.Println(info.Name, info.Version, info.Kind, info.Runtime, info.Active)

	sum := client.NewRangeFunc[string, struct{ Count, Sum int }]("fieldsum")
	fmt.Println(sum.Run(ctx, ks.All(), "delay"))

	for _, f := range must(db.Functions(ctx)) {
		if f.Runtime == "wasm" {
			fmt.Println(f.Name, f.Version, bytes.Equal(must(db.FunctionModule(ctx, f.Hash)), module))
		}
	}
	// Output:
	// fieldsum 1 range wasm true
	// {2 42} <nil>
	// fieldsum 1 true
}

// sumModules returns two modules that do the same and differ in a custom section.
func sumModules() (first, second []byte) {
	first = must(os.ReadFile("../examples/guests/c/fieldsum.wasm"))
	return first, append(slices.Clip(first), 0, 3, 1, 'x', 0)
}

// A new version is first used only by callers that name it. Then it is activated, and rolled back.
func ExampleDB_ActivateFunction() {
	db, ks := newKeyspace("versions", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("1"), []byte(`{"delay":40}`)))
	first, second := sumModules()
	must(db.RegisterFunction(ctx, "total", first))
	v2 := must(db.RegisterFunction(ctx, "total", second, client.Inactive()))

	type sum struct{ Count, Sum int }
	version := func(opts ...client.FuncOption) uint32 {
		return must(client.NewRangeFunc[string, sum]("total", opts...).Do(ctx, ks.All(), "delay")).Version
	}
	fmt.Println(version(), version(client.Version(v2.Version)))
	fmt.Println(db.ActivateFunction(ctx, "total", 2))
	fmt.Println(version())
	now, before, err := db.RollbackFunction(ctx, "total")
	fmt.Println(now.Version, before, err)
	fmt.Println(version())

	for _, v := range must(db.DescribeFunction(ctx, "total")).Versions {
		fmt.Println(v.Version, v.Kind, v.Codec, v.Active, v.Previous)
	}
	fmt.Println(db.RemoveFunctionVersion(ctx, "total", 2))
	fmt.Println(len(must(db.RemoveFunction(ctx, "total"))))
	_, err = client.NewRangeFunc[string, sum]("total").Run(ctx, ks.All(), "delay")
	var missing *client.FunctionNotFoundError
	fmt.Println(errors.As(err, &missing))
	// Output:
	// 1 2
	// 1 <nil>
	// 2
	// 1 2 <nil>
	// 1
	// 1 range json true false
	// 2 range json false true
	// <nil>
	// 1
	// true
}

func ExampleDB_RegisterModule() {
	db, _ := newKeyspace("deployments", client.KeyspaceOptions{})
	module := must(os.ReadFile("../examples/guests/c/fixedsum.wasm"))
	var stages []string
	all := must(db.RegisterModule(ctx, module, client.OnRegisterStage(func(stage string) { stages = append(stages, stage) })))
	fmt.Println(stages[0])
	for _, f := range all {
		fmt.Println(f.Name, f.Kind, f.Active)
		must(db.RemoveFunction(ctx, f.Name))
	}
	// Output:
	// uploading the module
	// fixedsum range true
}

func ExampleDB_RegisterApp() {
	db, _ := newKeyspace("boxoffice", client.KeyspaceOptions{})
	module := must(os.ReadFile("../examples/guests/c/fixedsum.wasm"))
	_, err := db.RegisterApp(ctx, "boxoffice", module)
	fmt.Println("refused, because the module defines no app:", err != nil)
	// Output:
	// refused, because the module defines no app: true
}

func ExampleDB_FunctionStats() {
	db, ks := newKeyspace("stats", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("1"), []byte(`{"delay":40}`)))
	first, _ := sumModules()
	must(db.RegisterFunction(ctx, "counted", first))
	sum := client.NewRangeFunc[string, struct{ Count, Sum int }]("counted")
	for range 3 {
		must(sum.Run(ctx, ks.All(), "delay"))
	}
	report := must(db.FunctionStats(ctx, "counted"))
	for _, f := range report.Functions {
		// The second and third run find the result of the first one remembered, and need not read the record again.
		fmt.Println(f.Name, f.Version, f.Calls, f.Parts >= f.Calls, f.RecordsRead > 0, f.Fuel > 0, len(f.Errors))
	}
	fmt.Println(len(report.Silent), len(must(db.FunctionStats(ctx, "counted", client.ByRange())).Functions))
	must(db.RemoveFunction(ctx, "counted"))
	// Output:
	// counted 1 3 true true true 0
	// 0 2
}

// The node that runs a call keeps what the function logs, together with the key that it was called on.
func ExampleDB_FunctionLog() {
	db, ks := newKeyspace("logs", client.KeyspaceOptions{})
	greet := client.NewFunc[string, int]("greet")
	must(greet.Call(ctx, ks.Key([]byte("door")), "ann"))
	log := must(db.FunctionLog(ctx, "greet", nil))
	must(greet.Call(ctx, ks.Key([]byte("gate")), "bob"))
	for _, log := range []*client.FunctionLog{log, must(db.FunctionLog(ctx, "greet", log))} {
		for _, call := range log.Calls {
			fmt.Printf("%s/%s: %q\n", call.Keyspace, call.Key, call.Lines)
		}
	}
	// Output:
	// logs/door: ["ann says hello"]
	// logs/gate: ["bob says hello"]
}

// The same code runs as a procedure on a node, and as a transaction in the client.
func ExampleKeyspace_Home() {
	placeOrder := func(_ context.Context, tx txn.Tx, article string) (string, error) {
		if err := tx.Add("default", []byte("orders"), 1); err != nil {
			return "", err
		}
		number, _, err := tx.Get("default", []byte("orders"))
		if err != nil {
			return "", err
		}
		key := "order/" + string(number)
		return key, tx.Put("default", []byte(key), []byte(article))
	}
	cluster := must(locustest.Start(ctx, locustest.Functions(udf.Procedure("order", placeOrder, udf.Keyspaces("default")))))
	defer cluster.Close()
	db := cluster.DB

	home := db.Keyspace("default").Home([]byte("orders"))
	fmt.Println(client.NewFunc[string, string]("order").Call(ctx, home, "tea"))

	var key string
	_, err := db.Transact(ctx, func(tx *client.Tx) (err error) {
		key, err = placeOrder(ctx, tx.Portable(), "coffee")
		return err
	})
	fmt.Println(key, err)
	// Output:
	// order/1 <nil>
	// order/2 <nil>
}

func ExampleFunc_Subscribe() {
	weather := func(_ context.Context, tx txn.Reader, city string) (string, error) {
		value, _, err := tx.Get("default", []byte(city))
		return string(value), err
	}
	cluster := must(locustest.Start(ctx, locustest.Functions(udf.View("weather", weather, udf.Keyspaces("default")))))
	defer cluster.Close()
	db := cluster.DB
	must(db.Keyspace("default").Put(ctx, []byte("Oslo"), []byte("rain")))

	for r, err := range client.NewFunc[string, string]("weather").Subscribe(ctx, db, "Oslo") {
		fmt.Println(r.Value, err)
		if r.Value != "rain" {
			break
		}
		must(db.Keyspace("default").Put(ctx, []byte("Oslo"), []byte("sun")))
	}
	// Output:
	// rain <nil>
	// sun <nil>
}

func ExampleFunc_Send() {
	greet := func(_ context.Context, tx udf.Tx, name string) (any, error) {
		return nil, tx.Put(tx.Call().Key, []byte("welcome, "+name))
	}
	cluster := must(locustest.Start(ctx, locustest.Functions(udf.ReadWrite("greet", greet))))
	defer cluster.Close()
	ks := cluster.DB.Keyspace("default")

	must(cluster.DB.Transact(ctx, func(tx *client.Tx) error {
		tx.Put(ks.Key([]byte("users/ann")), []byte("Ann"))
		client.NewFunc[string, any]("greet").Send(tx, ks.Key([]byte("inbox/ann")), "Ann")
		return nil
	}))

	for { // the call follows the commit
		if item, err := ks.Get(ctx, []byte("inbox/ann")); !errors.Is(err, client.ErrNotFound) {
			fmt.Println(string(item.Value), err)
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	// Output: welcome, Ann <nil>
}

// A function over a table sees neither the index entries nor the other tables of its keyspace.
func ExampleRangeFunc_InTable() {
	type Seat struct {
		Hall string `json:"hall"`
		ID   int    `json:"id"`
	}
	db, _ := newKeyspace("intable", client.KeyspaceOptions{})
	seats := table.MustDefine[Seat]("theater:seats", []string{"hall", "id"})
	done(tabledb.Create(ctx, db, seats))
	done(tabledb.Insert(ctx, db, seats, Seat{"large", 1}, Seat{"small", 1}))

	count := client.NewRangeFunc[any, Count]("count").InTable("seats")
	fmt.Println(must(count.Run(ctx, db.Keyspace("theater").All(), nil)).Records)
	// Output: 2
}
