// Package benchcmd implements the commands that measure and test Locus: bench, check and sim.
package benchcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	loadgen "github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/bench/load/sidebyside"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// BenchCommand returns "locus bench".
func BenchCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("bench", "Measure a cluster, compare it with etcd and PostgreSQL, and measure functions, watchers and idle ranges",
		"  locus bench load --keys 100000\n  locus bench run --workload mix --clients 64\n  locus bench peers",
		benchLoad(env), benchRun(env), benchPeers(env), benchFunctions(env), benchIdle(env), benchCost(env), benchWatch(env), benchSoak(env),
		benchTPCC(env))
}

// childBinary returns this binary, for nodes that are child processes. They have another working directory, so it makes
// the paths that are not empty absolute.
func childBinary(paths ...*string) (binary string, err error) {
	for _, path := range paths {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return "", err
		}
	}
	if binary, err = os.Executable(); err != nil {
		return "", fmt.Errorf("finding this binary: %w", err)
	}
	return binary, nil
}

// The stores that the load generator drives.
const (
	targetLocus = "locus"
	targetEtcd  = "etcd"
)

// benchTarget holds the flags that choose a store.
type benchTarget struct {
	name   string
	helper string // path of a built bench/peers; empty: it is built when it is needed
}

func (t *benchTarget) flags(c *cobra.Command) {
	c.Flags().StringVar(&t.name, "target", targetLocus, "store to benchmark: locus or etcd")
	c.Flags().StringVar(&t.helper, "peers-bin", "", "path of the etcd helper binary; default: built from the Locus checkout in the working directory")
}

func (t *benchTarget) validate() error {
	if t.name != targetLocus && t.name != targetEtcd {
		return fmt.Errorf("invalid --target %q: must be locus or etcd", t.name)
	}
	return nil
}

// goFlags adds flags that the load generator defines with the standard flag package to a command.
func goFlags(c *cobra.Command, define func(*flag.FlagSet)) {
	f := flag.NewFlagSet("", flag.ContinueOnError)
	define(f)
	c.Flags().AddGoFlagSet(f)
}

// etcdAddrs returns the addresses of etcd's servers. LOCUS_ADDR and the default of --addr name nodes of Locus, so only
// an explicit --addr counts.
func etcdAddrs(env *cli.Env, cmd *cobra.Command) []string {
	if cmd.Flags().Changed("addr") {
		return env.Addrs
	}
	return []string{"127.0.0.1:2379"}
}

// onEtcd runs the helper binary with a verb and decodes its output into report.
func onEtcd(env *cli.Env, cmd *cobra.Command, t benchTarget, verb string, args []string, report any) error {
	line := live(env)
	defer line.done()
	all := slices.Concat([]string{
		verb, "--addr=" + strings.Join(etcdAddrs(env, cmd), ","), "--timeout=" + cmp.Or(env.Timeout, cli.Never).String(), fmt.Sprintf("--live=%t", line.on),
	}, args)
	out, err := runHelper(cmd.Context(), children.Spec{Name: "etcd", Path: t.helper, Args: all}, line)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(out, report); err != nil {
		return fmt.Errorf("parsing the helper's report: %w", err)
	}
	return nil
}

// runHelper returns the output of the helper binary, which it builds if the path is empty.
func runHelper(ctx context.Context, helper children.Spec, errs io.Writer) (out []byte, err error) {
	err = cli.CancelOnSignal(ctx, func(ctx context.Context) (err error) {
		g, err := children.NewGroup("", "locus-bench-")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, g.Close()) }()
		if helper.Path == "" {
			if helper.Path, err = sidebyside.BuildHelper(ctx, g, io.Discard); err != nil {
				return err
			}
		}
		out, err = g.Run(ctx, helper, errs)
		return err
	})
	return out, err
}

// liveLine is one line on the terminal that is rewritten in place.
type liveLine struct {
	w    io.Writer
	on   bool
	once sync.Once
}

// live returns the line. It prints nothing if the error stream is not a terminal.
func live(env *cli.Env) *liveLine {
	f, ok := env.Err.(*os.File)
	return &liveLine{w: env.Err, on: ok && term.IsTerminal(int(f.Fd()))}
}

// Write shows the last line of b.
func (l *liveLine) Write(b []byte) (int, error) {
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	l.show(lines[len(lines)-1])
	return len(b), nil
}

func (l *liveLine) show(text string) {
	if l.on {
		// A status line that can't be written is no reason to fail the work that it reports on.
		_, _ = fmt.Fprintf(l.w, "\r%s\x1b[K", text)
	}
}

// second shows the results of one second of a run.
func (l *liveLine) second(second loadgen.Second) { l.show(second.String()) }

// done removes the line.
func (l *liveLine) done() { l.once.Do(func() { l.show("") }) }

// withProgress runs f under CancelOnSignal, and prints the progress that f reports on the error stream, each line with
// the time since the start. If a line can't be written, f is cancelled: a user who has closed that stream does not wait
// for the rest.
func withProgress(ctx context.Context, env *cli.Env, f func(ctx context.Context, report func(text string)) error) error {
	return cli.CancelOnSignal(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		begun := time.Now()
		var writeErr error
		err := f(ctx, func(text string) {
			if _, err := fmt.Fprintf(env.Err, "%6s  %s\n", time.Since(begun).Round(time.Second), text); err != nil && writeErr == nil {
				writeErr = err
				cancel()
			}
		})
		if err == nil {
			return nil // f has finished although a line could not be written
		}
		return errors.Join(writeErr, err)
	})
}

// measure runs a benchmark under withProgress, and prints its result as JSON or with printText.
func measure[R any](ctx context.Context, env *cli.Env, run func(context.Context, func(string)) (R, error), printText func(*cli.Env, R) error) error {
	return withProgress(ctx, env, func(ctx context.Context, report func(string)) error {
		r, err := run(ctx, report)
		if err != nil {
			return err
		}
		if env.JSON() {
			return output.JSON(env.Out, r)
		}
		return printText(env, r)
	})
}
