// Package lockcmd implements "locus lock", which runs a command while it holds a distributed lock, and "locus locks".
package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/lockcmd/watchdog"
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

If the lock may be lost, the command and its descendants get SIGTERM, and SIGKILL after --kill-after; the exit status is
then 1. This also happens if locus is killed or suspended. If the lock is still held after --wait, the exit status is 4.

A longer --kill-after can let the processes overlap with the next holder. Those of other users cannot be stopped, and orphans are
found only on Linux. SIGKILL to the whole process group spares those that have left it. If the command finishes by itself, its
background processes continue without the lock. To interrupt the command, signal locus or its process group, but not also the
process lock-watchdog, as "kill $(pidof locus)" does: the signal is then not forwarded.

To list locks, or to acquire and release one in separate steps, use "locus locks".`,
		Example: "  locus lock migrations -- ./migrate.sh\n  locus lock nightly --wait 0 --ttl 1m -- make report",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 || cmd.ArgsLenAtDash() != 1 || args[0] == "" {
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
	if errors.Is(err, lock.ErrLocked) && !errors.Is(err, context.Canceled) {
		return cli.WithStatus(fmt.Errorf("the lock %q is held by another process", name), cli.StatusCondition)
	}
	if err != nil {
		return err
	}
	command.Stdin = env.In
	command.Stdout = env.Out
	command.Stderr = env.Err
	command.Env = append(os.Environ(),
		"LOCUS_LOCK_TOKEN="+lease.Token().String(), "LOCUS_LOCK_NAME="+name, "LOCUS_LOCK_KEYSPACE="+env.Keyspace)
	status, err := o.supervise(lease, command)
	ctx, cancel := context.WithTimeout(ctx, cli.InterruptGrace)
	defer cancel()
	if failed := lease.Unlock(ctx); errors.Is(failed, lock.ErrLost) {
		return fmt.Errorf("the lock %q may have been lost while the command ran: %s", name, cli.ErrorLine(failed))
	} else if failed != nil {
		fmt.Fprintf(env.Err, "the lock may stay held for up to %s: %s\n", o.TTL, cli.ErrorLine(failed))
	}
	if status != 0 {
		return cli.Printed(cli.WithStatus(fmt.Errorf("the command exited with status %d", status), status))
	}
	return err
}

func (o *options) acquire(ctx context.Context, m *lock.Mutex) (*lock.Lease, error) {
	switch {
	case !o.limited:
		return m.Lock(ctx)
	case o.wait == 0:
		return m.TryLock(ctx)
	}
	waiting, cancel := context.WithTimeout(ctx, o.wait)
	defer cancel()
	lease, err := m.Lock(waiting)
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, lock.ErrLocked) {
		err = cli.WithStatus(fmt.Errorf("the cluster did not grant or refuse the lock within --wait %s", o.wait), cli.StatusUnavailable)
	}
	return lease, err
}

// extendInterval is how often the watchdog is told how long the lease lasts. Renewals are at least 150 ms apart.
const extendInterval = 50 * time.Millisecond

// supervise runs the command while the lease lasts, forwards signals to it, and returns its exit status.
func (o *options) supervise(lease *lock.Lease, command *exec.Cmd) (status int, err error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, append(cli.EndingSignals(), syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)...)
	defer signal.Stop(signals)
	p, err := watchdog.Start(command, lease.Remaining(), o.killAfter)
	if err != nil {
		return 0, err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		status, err = p.Wait()
	}()
	for tick := time.Tick(extendInterval); ; {
		select {
		case <-exited:
			return status, err
		case <-tick:
			p.Extend(lease.Remaining())
		case s := <-signals:
			p.Signal(s.(syscall.Signal))
		}
	}
}
