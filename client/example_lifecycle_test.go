package client_test

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/locuskv/locus/client"
)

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
