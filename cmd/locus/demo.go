package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/demo"
)

func (s *app) demoCommand() *cobra.Command {
	var o demo.Options
	c := &cobra.Command{
		Use: "demo", Short: "Show the main features on real data: three nodes, functions, a crash",
		Long: `Show what Locus does, on this machine, in less than a minute. The demo starts three nodes as processes, loads 100,000
flights, runs a WebAssembly function over them on the nodes, compares it with reading every record, calls functions on
keys, commits a transaction, and kills the node that leads most ranges and starts it again.

At the end, all processes and files are removed, unless --keep leaves the cluster running.`,
		Example: "  locus demo\n  locus demo --keep\n  locus demo --file flights-3m.csv.gz",
		Args:    exactly(0),
	}
	c.Flags().BoolVar(&o.Keep, "keep", false, "leave the cluster running, and print how to use and to end it")
	c.Flags().StringVar(&o.File, "file", "", "load this file of flights instead of the bundled sample (CSV, gzipped or not)")
	c.Flags().Int64Var(&o.Rows, "rows", 0, "load at most so many flights; 0 all")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.Rows < 0 {
			return wrongUse(fmt.Errorf("--rows %d is negative", o.Rows))
		}
		bin, err := os.Executable()
		if err != nil {
			return fmt.Errorf("finding this binary: %w", err)
		}
		o.Binary, o.CompiledDir, o.Out, o.Progress = bin, s.getenv(compiledDirVariable), s.out, s.progress()
		return cancelOnSignal(cmd.Context(), func(ctx context.Context) error { return demo.Run(ctx, o) })
	}
	return c
}

// cancelOnSignal runs f and cancels its context on SIGINT, SIGTERM or SIGHUP. The signals stay caught until f has
// cleaned up and returned, so that a second Ctrl-C does not leave processes behind.
func cancelOnSignal(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(signals)
	// While a channel is registered for SIGPIPE, a write to a closed pipe ("locus demo | head") returns an error
	// instead of ending the process without its cleanup. The signals themselves are ignored: they also arrive for
	// connections to a node that was killed.
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	defer signal.Stop(pipes)
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case <-signals:
			cancel()
		case <-done:
		}
	}()
	err := f(ctx)
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	return err
}
