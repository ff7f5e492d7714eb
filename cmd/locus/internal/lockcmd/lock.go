// Package lockcmd implements "locus lock", which runs a command while it holds a distributed lock.
package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/lock"
)

type options struct {
	lock.Options
	wait      time.Duration
	limited   bool // --wait was given
	killAfter time.Duration
}

// Command returns "locus lock".
func Command(env *cli.Env) *cobra.Command {
	var o options
	c := &cobra.Command{
		Use: "lock NAME -- COMMAND [ARGUMENT...]", Short: "Run a command while holding a distributed lock",
		Long: `Wait for the lock, run the command, and release the lock. The command gets the fencing token in LOCUS_LOCK_TOKEN, and the
lock's name and keyspace in LOCUS_LOCK_NAME and LOCUS_LOCK_KEYSPACE. Its standard streams, its exit status and signals
are passed through.

If the lock may be lost, the command gets SIGTERM, and SIGKILL after --kill-after; the exit status is then 1. It is also
killed if locus is. If the lock is not acquired within --wait, the exit status is 4.`,
		Example: "  locus lock migrations -- ./migrate.sh\n  locus lock nightly --wait 0 --ttl 1m -- make report",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 || cmd.ArgsLenAtDash() < 0 || cmd.ArgsLenAtDash() > 1 {
				return fmt.Errorf("locus lock takes a name, then --, then a command: locus %s", cli.UseLine(cmd))
			}
			return nil
		},
	}
	c.Flags().DurationVar(&o.TTL, "ttl", lock.DefaultTTL, "how long the lock stays held after a crash")
	c.Flags().DurationVar(&o.wait, "wait", 0, "give up after waiting this long for the lock; 0: do not wait (default: no limit)")
	c.Flags().DurationVar(&o.killAfter, "kill-after", 500*time.Millisecond, "time between SIGTERM and SIGKILL when the lock may be lost")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		o.limited = cmd.Flags().Changed("wait")
		if o.wait < 0 || o.killAfter < 0 {
			return cli.Usage(errors.New("--wait and --kill-after must not be negative"))
		}
		if err := o.Validate(); err != nil {
			return cli.Usage(err)
		}
		if _, err := exec.LookPath(args[1]); err != nil {
			return err
		}
		return o.run(cmd.Context(), env, args[0], exec.Command(args[1], args[2:]...))
	}
	return c
}

func (o *options) run(ctx context.Context, env *cli.Env, name string, command *exec.Cmd) error {
	var db *client.DB
	var lease *lock.Lease
	err := cli.CancelOnSignal(ctx, func(ctx context.Context) (err error) {
		if db, err = env.Open(ctx); err == nil {
			lease, err = o.acquire(ctx, lock.NewMutex(db.Keyspace(env.Keyspace), name, o.Options))
		}
		return err
	})
	if db != nil {
		defer db.Close()
	}
	if errors.Is(err, lock.ErrLocked) {
		return cli.WithStatus(fmt.Errorf("the lock %q is held by another process", name), cli.StatusCondition)
	}
	if err != nil {
		return err
	}
	command.Stdin, command.Stdout, command.Stderr = env.In, env.Out, env.Err
	command.Env = append(os.Environ(),
		"LOCUS_LOCK_TOKEN="+lease.Token().String(), "LOCUS_LOCK_NAME="+name, "LOCUS_LOCK_KEYSPACE="+env.Keyspace)
	err = o.supervise(lease.Context(), command)
	ctx, cancel := context.WithTimeout(ctx, cli.InterruptGrace)
	defer cancel()
	if failed := lease.Unlock(ctx); errors.Is(failed, lock.ErrLost) {
		return fmt.Errorf("the lock %q may have been lost while the command ran: %s", name, cli.ErrorLine(failed))
	} else if failed != nil {
		fmt.Fprintf(env.Err, "the lock may stay held for up to %s: %s\n", o.TTL, cli.ErrorLine(failed))
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return cli.Printed(cli.WithStatus(err, exitStatus(exit)))
	}
	return err
}

func (o *options) acquire(ctx context.Context, m *lock.Mutex) (*lock.Lease, error) {
	if !o.limited {
		return m.Lock(ctx)
	}
	// Trying first tells an unavailable cluster from a lock that is held.
	waiting, cancel := context.WithTimeout(ctx, o.wait)
	defer cancel()
	lease, err := m.TryLock(ctx)
	if !errors.Is(err, lock.ErrLocked) {
		return lease, err
	}
	if lease, err = m.Lock(waiting); errors.Is(err, context.DeadlineExceeded) {
		err = lock.ErrLocked
	}
	return lease, err
}

// supervise runs the command, forwards signals to it, and stops it when held ends.
func (o *options) supervise(held context.Context, command *exec.Cmd) error {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, forwarded...)
	defer signal.Stop(signals)
	if held.Err() != nil {
		return context.Cause(held)
	}
	command.WaitDelay = time.Second
	p, err := start(command)
	if err != nil {
		return err
	}
	defer p.close()
	exited := make(chan error, 1)
	go func() { exited <- command.Wait() }()
	var kill <-chan time.Time
	for lost := held.Done(); ; {
		select {
		case err := <-exited:
			return err
		case s := <-signals:
			p.forward(s)
		case <-lost:
			p.terminate()
			lost, kill = nil, time.After(o.killAfter)
		case <-kill:
			p.kill()
		}
	}
}
