// Package tryout has what the examples share: it runs a node in their process, and loads files.
//
// Its functions return no errors. They end the example with a message, as Must does, and so they work only inside Run and RunWithPermissions.
package tryout

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

var errorLog = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))

// Run starts a node with some functions on a free port of the loopback address, and calls example with a client of the node.
// Afterwards it stops the node and removes its data. If the example has failed, Run prints why and exits with status 1.
func Run(example func(context.Context, *client.DB), functions ...udf.Function) {
	run(func(ctx context.Context, c *locustest.Cluster) { example(ctx, c.DB) }, locustest.Functions(functions...))
}

// RunWithPermissions is Run for a node that uses TLS and enforces permissions. Cluster.DB is its administrator.
func RunWithPermissions(example func(context.Context, *locustest.Cluster), functions ...udf.Function) {
	run(example, locustest.Functions(functions...), locustest.Permissions())
}

func run(example func(context.Context, *locustest.Cluster), options ...locustest.Option) {
	flag.Parse()
	defer report()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c := Must(locustest.Start(ctx, append(options, locustest.Configure(func(_ int, o *server.Options) {
		o.Logger, o.MinFreeBytes = errorLog, 0 // a file of the user's must not fill the disk
	}))...))
	defer c.Close()
	example(ctx, c)
}

// Keyspace creates a keyspace and returns its handle.
func Keyspace(ctx context.Context, db *client.DB, name string, o client.KeyspaceOptions) *client.Keyspace {
	return Must(db.Keyspace(name), db.CreateKeyspace(ctx, name, o))
}

// Finish waits until a job has succeeded, and returns its last status.
func Finish(ctx context.Context, job *client.Job) client.JobStatus {
	check(job.Wait(ctx))
	return Must(job.Status(ctx))
}

// Must returns v, or ends the example if there is an error.
func Must[T any](v T, err error) T {
	check(err)
	return v
}

// failure is the value of a panic that ends an example. A panic lets the deferred calls of Run stop the node.
type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func fail(format string, args ...any) { check(fmt.Errorf(format, args...)) }

// report turns a failure into a message and an exit status. Any other panic is a bug and goes on.
func report() {
	switch cause := recover().(type) {
	case nil:
	case failure:
		fmt.Fprintln(os.Stderr, cause.error)
		os.Exit(1)
	default:
		panic(cause)
	}
}
