package client_test

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
)

// For OpenTelemetry, use package otellocus instead of a Tracer of your own.
func ExampleTracer() {
	tracer := func(ctx context.Context, op client.TracedOperation) (context.Context, client.Trace) {
		return ctx, client.Trace{
			Traceparent: "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01", // from your tracing library
			End:         func(err error) { fmt.Printf("%+v %v\n", op, err) },
		}
	}
	addr, _ := startNode()
	db := must(client.Open(ctx, client.Options{Addrs: []string{addr}, Tracer: tracer}))
	defer db.Close()

	must(db.Keyspace("default").Put(ctx, []byte("traced"), []byte("yes")))
	must(client.NewFunc[int64, int64]("square").Call(ctx, db, 5))
	// Output:
	// {Name:put Keyspace:default Function:} <nil>
	// {Name:call Keyspace: Function:square} <nil>
}
