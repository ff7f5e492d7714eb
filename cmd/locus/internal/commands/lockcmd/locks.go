package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/lock"
)

// LocksCommand returns "locus locks". Its verbs can't belong to "locus lock", for which any word is the name of a lock.
func LocksCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("locks", "List, acquire, renew and release locks (to run a command under one, see lock)",
		"  locus locks list\n  token=$(locus locks acquire nightly --ttl 10m)\n  locus locks release nightly \"$token\"",
		listCommand(env), acquireCommand(env), renewCommand(env), releaseCommand(env))
}

func acquireCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "acquire NAME", Short: "Acquire a lock, and print its fencing token", Args: cli.ExactArgs(1),
		Long:    "Acquire a lock, and print its fencing token. Nothing renews it. If it is still held after --wait, the exit status is 4.",
		Example: `  locus locks acquire nightly --ttl 10m --wait 1m --value "$HOSTNAME"`,
	}
	o, wait := ttlFlag(c), c.Flags().Duration("wait", 0, "how long to wait for the lock")
	value := c.Flags().String("value", "", "a text for lists, such as the name of the holder")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error {
			g, err := lock.NewMutex(db.Keyspace(env.Keyspace), args[0], *o).Acquire(ctx, *wait, []byte(*value))
			return printGrant(env, g, err)
		}, o.Validate()
	})
	return c
}

func renewCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "renew NAME TOKEN", Short: "Keep a lock for another TTL, or exit with status 4 if it is lost", Args: cli.ExactArgs(2),
		Example: `  locus locks renew nightly "$token" --ttl 10m`,
	}
	o := ttlFlag(c)
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		token, err := lock.ParseToken(args[1])
		return func(ctx context.Context, db *client.DB) error {
			g, err := lock.NewMutex(db.Keyspace(env.Keyspace), args[0], *o).Renew(ctx, token)
			return printGrant(env, g, err)
		}, errors.Join(err, o.Validate())
	})
	return c
}

func releaseCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "release NAME TOKEN", Short: "Release a lock, or exit with status 4 if it is lost", Args: cli.ExactArgs(2),
		Example: `  locus locks release nightly "$token"`,
		RunE: env.WithDeadline(func(args []string) (cli.Action, error) {
			token, err := lock.ParseToken(args[1])
			return func(ctx context.Context, db *client.DB) error {
				return withStatus(lock.NewMutex(db.Keyspace(env.Keyspace), args[0], lock.Options{}).Release(ctx, token))
			}, err
		}),
	}
}

func ttlFlag(c *cobra.Command) *lock.Options {
	var o lock.Options
	c.Flags().DurationVar(&o.TTL, "ttl", lock.DefaultTTL, "how long the lock stays held without a renewal")
	return &o
}

func printGrant(env *cli.Env, g lock.Grant, err error) error {
	switch {
	case err != nil:
		return withStatus(err)
	case env.JSON():
		return output.JSONLine(env.Out, g)
	}
	fmt.Fprintf(env.Err, "the lock is held for %s\n", output.Duration(g.ValidFor))
	return env.Println(g.Token)
}

func withStatus(err error) error {
	if errors.Is(err, lock.ErrLocked) || errors.Is(err, lock.ErrNotHeld) {
		return cli.WithStatus(err, cli.StatusCondition)
	}
	return err
}

func listCommand(env *cli.Env) *cobra.Command {
	var f inventory.Filter
	c := &cobra.Command{
		Use: "list [NAME]", Short: "List the holders of locks, or the holder and the waiters of one", Args: cobra.MaximumNArgs(1),
		Long: "List the locks that are held and that you may read, in all keyspaces unless --keyspace names one. Hash-partitioned\n" +
			"keyspaces are not searched. With a name, list the holder and the waiters of that lock.",
		Example: "  locus locks list\n  locus locks list nightly",
	}
	c.Flags().IntVar(&f.Limit, "limit", inventory.DefaultListed, "maximum number of locks, up to 10,000")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		if c.Flags().Changed("keyspace") || env.Keyspace != "default" {
			f.Keyspace = env.Keyspace
		}
		return func(ctx context.Context, db *client.DB) (err error) {
			list, more := make([]inventory.Lock, 1), false
			if len(args) == 1 {
				list[0], err = inventory.DescribeLock(ctx, db.Keyspace(env.Keyspace), args[0])
			} else {
				list, more, err = inventory.Locks(ctx, db, f)
			}
			if err != nil {
				return err
			}
			if more {
				fmt.Fprintln(env.Err, "there may be more locks: raise --limit")
			}
			return writeLocks(env, list)
		}, nil
	})
	return c
}

func writeLocks(env *cli.Env, list []inventory.Lock) error {
	if env.JSON() {
		return output.JSON(env.Out, list)
	}
	t := output.NewTable("keyspace", "lock", "token", ">expires in", ">waiters", "value")
	for _, l := range list {
		row := func(c inventory.Contender, token, waiters string) {
			left := "expired"
			if !c.Expires.IsZero() {
				left = output.Duration(max(0, time.Until(c.Expires)))
			}
			t.Row(l.Keyspace, output.Printable([]byte(l.Name)), token, left, waiters, output.Printable(append(c.ValueBase64, c.Value...)))
		}
		if l.Holder != nil {
			row(*l.Holder, fmt.Sprint(l.Holder.Token), output.Count(l.Waiting))
		}
		for _, w := range l.Waiters {
			row(w, "waiting", "")
		}
	}
	return t.Write(env.Out, "")
}
