// Command tracing explains a slow request, on a node of Locus in this process. A function keeps its range busy, and a put
// has to wait for it. The command prints the trace of both requests, and their lines in the slow-request log.
//
//	go run ./examples/tracing
//
// It keeps the spans in memory. A real program exports them to a collector: see docs/operations/monitoring.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/client/otellocus"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

func main() {
	if err := run(context.Background(), os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out io.Writer) error {
	spans := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))

	running := make(chan struct{}, 1)
	reprice := udf.ReadWrite("reprice", func(_ context.Context, tx udf.Tx, price string) (string, error) {
		select {
		case running <- struct{}{}:
		default:
		}
		time.Sleep(300 * time.Millisecond) // the mistake that we are looking for
		return price, tx.Put([]byte("tea"), []byte(price))
	})
	var nodeLog strings.Builder
	cluster, err := locustest.Start(ctx, locustest.Functions(reprice), locustest.Configure(func(_ int, o *server.Options) {
		o.TracerProvider = provider                     // locus start --otlp-endpoint URL
		o.SlowRequestThreshold = 150 * time.Millisecond // locus start --slow-request-threshold 150ms
		o.Logger = slog.New(slog.NewTextHandler(&nodeLog, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}))
	if err != nil {
		return err
	}
	ctx, root := provider.Tracer("shop").Start(ctx, "update prices")
	err = updatePrices(ctx, client.Options{Addrs: cluster.Addrs(), Tracer: otellocus.Tracer(provider)}, running)
	root.End()
	if err := errors.Join(err, cluster.Close()); err != nil {
		return err
	}
	printChildren(out, spans.Ended(), trace.SpanID{}, "")
	_, err = fmt.Fprint(out, "\n", nodeLog.String())
	return err
}

// updatePrices calls the slow function, and writes another key of the same range while it runs.
func updatePrices(ctx context.Context, o client.Options, running <-chan struct{}) error {
	db, err := client.Open(ctx, o)
	if err != nil {
		return err
	}
	defer db.Close()
	prices := db.Keyspace("default")
	called := make(chan error, 1)
	go func() {
		_, err := client.NewFunc[string, string]("reprice").Call(ctx, prices.Key([]byte("tea")), "3.50")
		called <- err
	}()
	select {
	case err := <-called:
		return err
	case <-running:
	}
	_, err = prices.Put(ctx, []byte("coffee"), []byte("4.20"))
	return errors.Join(err, <-called)
}

// printChildren prints the tree of spans below a parent.
func printChildren(out io.Writer, all []sdktrace.ReadOnlySpan, parent trace.SpanID, indent string) {
	children := slices.DeleteFunc(slices.Clone(all), func(s sdktrace.ReadOnlySpan) bool { return s.Parent().SpanID() != parent })
	slices.SortFunc(children, func(a, b sdktrace.ReadOnlySpan) int { return a.StartTime().Compare(b.StartTime()) })
	for _, s := range children {
		fmt.Fprintf(out, "%-24s %7.2f ms\n", indent+s.Name(), s.EndTime().Sub(s.StartTime()).Seconds()*1000)
		printChildren(out, all, s.SpanContext().SpanID(), indent+"  ")
	}
}
