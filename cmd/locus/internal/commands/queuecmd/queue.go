// Package queuecmd implements "locus queue".
package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/queue"
)

// Command returns "locus queue".
func Command(env *cli.Env) *cobra.Command {
	c := cli.CommandGroup("queue", "Create work queues, and enqueue, claim and inspect their jobs",
		"  locus queue create mail\n  locus queue enqueue mail ann@example.com\n  locus queue work mail -- ./send.sh",
		createCommand(env), listCommand(env), enqueueCommand(env), claimCommand(env), extendCommand(env), ackCommand(env), releaseCommand(env),
		workCommand(env), deadCommand(env),
		deleteCommand(env, "purge", "Delete all jobs of a queue, including those in flight and dead letters", queue.Purge),
		deleteCommand(env, "drop", "Delete a queue with its jobs", queue.Drop),
		removeCommand(env, "retry", "Make dead letters ready again", (*queue.Queue).Retry),
		removeCommand(env, "discard", "Delete dead letters", (*queue.Queue).Discard))
	c.Long = c.Short + `. Queues are in the keyspace "queues", unless --keyspace names another one.`
	return c
}

// keyspace returns the keyspace of a queue. The keyspace "default" has no groups, so it can't hold any.
func keyspace(env *cli.Env) string {
	if env.Keyspace == "default" {
		return "queues"
	}
	return env.Keyspace
}

// onQueue returns an action on a queue that exists.
func onQueue(env *cli.Env, name string, o queue.Options, act func(context.Context, *client.DB, *queue.Queue) error) (cli.Action, error) {
	return func(ctx context.Context, db *client.DB) error {
		q, err := queue.OpenExisting(ctx, db, keyspace(env), name, o)
		if err == nil {
			defer q.Close()
			err = act(ctx, db, q)
		}
		switch {
		case errors.Is(err, queue.ErrNoQueue):
			return cli.WithAdvice(err, "create it with locus queue create")
		case errors.Is(err, queue.ErrNoJob), errors.Is(err, queue.ErrNoDeadLetter):
			return cli.WithStatus(err, cli.StatusNotFound)
		case errors.Is(err, queue.ErrNotOwner):
			return cli.WithStatus(err, cli.StatusCondition)
		}
		return err
	}, nil
}

func createCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "create QUEUE", Short: "Create a queue, and its keyspace if necessary", Args: cli.ExactArgs(1),
		Example: "  locus queue create mail\n  locus queue create -k shop-queues mail",
		RunE: env.WithoutDeadline(func(args []string) (cli.Action, error) {
			return func(ctx context.Context, db *client.DB) error { return queue.Create(ctx, db, keyspace(env), args[0]) }, nil
		}),
	}
}

func deleteCommand(env *cli.Env, verb, short string, act func(ctx context.Context, db *client.DB, keyspace, name string) error) *cobra.Command {
	c := &cobra.Command{Use: verb + " QUEUE", Short: short, Args: cli.ExactArgs(1), Example: "  locus queue " + verb + " mail --dry-run"}
	describe := func(ctx context.Context, db *client.DB, args []string) (cli.Removal, error) {
		ks := db.Keyspace(keyspace(env))
		keys, err := inventory.QueueKeys(ctx, ks, args[0])
		jobs := fmt.Sprintf("key matches %q", queuefmt.JobPattern)
		return cli.Removal{Action: "delete", Keyspace: ks.Name(), Span: ks.Prefix([]byte(keys)), Where: jobs}, err
	}
	c.RunE = env.Guard(c, describe, env.WithoutDeadline, func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error { return act(ctx, db, keyspace(env), args[0]) }, nil
	})
	return c
}

func listCommand(env *cli.Env) *cobra.Command {
	var f inventory.Filter
	c := &cobra.Command{
		Use: "list [QUEUE]", Short: "List queues with their numbers of jobs", Args: cobra.MaximumNArgs(1),
		Long: "List the queues that you may read, in all keyspaces unless --keyspace names one. A + marks a queue with too many\n" +
			"jobs to count in a list. With a name, the command counts all jobs of that queue.",
		Example: "  locus queue list\n  locus queue list mail -o json",
	}
	c.Flags().IntVar(&f.Limit, "limit", inventory.DefaultListed, "maximum number of queues, up to 10,000")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		if len(args) == 1 {
			return onQueue(env, args[0], queue.Options{}, func(ctx context.Context, db *client.DB, _ *queue.Queue) error {
				q, err := inventory.DescribeQueue(ctx, db.Keyspace(keyspace(env)), args[0], nil)
				if err != nil {
					return err
				}
				return writeQueues(env, []inventory.Queue{q})
			})
		}
		if env.Keyspace != "default" {
			f.Keyspace = env.Keyspace
		}
		return func(ctx context.Context, db *client.DB) error {
			list, more, err := inventory.Queues(ctx, db, f)
			if err != nil {
				return err
			}
			if more {
				fmt.Fprintln(env.Err, "there may be more queues: the list has reached --limit, or a keyspace also has much other data")
			}
			return writeQueues(env, list)
		}, nil
	})
	return c
}

func writeQueues(env *cli.Env, list []inventory.Queue) error {
	if env.JSON() {
		return output.JSON(env.Out, list)
	}
	t := output.NewTable("keyspace", "queue", ">ready", ">delayed", ">in flight", ">dead", ">oldest ready")
	for _, q := range list {
		ready, age := output.Count(q.Ready), "-"
		if q.Partial {
			ready += "+"
		}
		if q.Paused {
			ready += " (paused)"
		}
		if q.Ready > 0 || q.OldestReadySeconds > 0 {
			age = output.Duration(time.Duration(q.OldestReadySeconds * float64(time.Second)))
		}
		t.Row(q.Keyspace, output.Printable([]byte(q.Name)), ready, output.Count(q.Delayed), output.Count(q.InFlight), output.Count(q.Dead), age)
	}
	return t.Write(env.Out, "")
}

func deadCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "dead QUEUE", Short: "List the dead letters of a queue", Args: cli.ExactArgs(1),
		Long:    "Print a line for each dead letter: its ID, when it died, the reason and the payload, separated by tabs.",
		Example: "  locus queue dead mail",
		RunE: env.WithoutDeadline(func(args []string) (cli.Action, error) {
			return onQueue(env, args[0], queue.Options{}, func(ctx context.Context, _ *client.DB, q *queue.Queue) error {
				for l, err := range q.DeadLetters(ctx) {
					if err == nil {
						job := inventory.Job{ID: l.ID, Deliveries: l.Deliveries, Reason: l.Reason, Died: l.Died.UTC()}
						err = printLine(env, job.With(l.Payload), l.ID, job.Died.Format(time.RFC3339), output.Printable([]byte(l.Reason)), output.Printable(l.Payload))
					}
					if err != nil {
						return err
					}
				}
				return nil
			})
		}),
	}
}

// printLine prints a value as JSON, or its fields with tabs between them.
func printLine(env *cli.Env, value any, fields ...string) error {
	return env.PrintResultLine(value, "%s\n", strings.Join(fields, "\t"))
}

func removeCommand(env *cli.Env, verb, short string, remove func(*queue.Queue, context.Context, string) error) *cobra.Command {
	c := &cobra.Command{
		Use: verb + " QUEUE [ID...]", Short: short, Args: cobra.MinimumNArgs(1),
		Example: fmt.Sprintf("  locus queue %s mail --all", verb),
	}
	all := c.Flags().Bool("all", false, "all dead letters of the queue, instead of IDs")
	dry := cli.DryRunFlag(c)
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		if *all == (len(args) > 1) {
			return nil, errors.New("give either the IDs of dead letters or --all")
		}
		return onQueue(env, args[0], queue.Options{}, func(ctx context.Context, _ *client.DB, q *queue.Queue) error {
			if *dry {
				return previewLetters(ctx, env, q, verb, args[1:])
			}
			for _, id := range args[1:] {
				if err := remove(q, ctx, id); err != nil {
					return fmt.Errorf("%.64q: %w", id, err)
				}
			}
			if !*all {
				return nil
			}
			for l, err := range q.DeadLetters(ctx) {
				if err == nil {
					err = remove(q, ctx, l.ID)
				}
				if err != nil && !errors.Is(err, queue.ErrNoDeadLetter) {
					return err
				}
			}
			return nil
		})
	})
	return c
}

// previewLetters counts the dead letters that have one of the IDs, or all if there are no IDs.
func previewLetters(ctx context.Context, env *cli.Env, q *queue.Queue, verb string, ids []string) error {
	found := 0
	for l, err := range q.DeadLetters(ctx) {
		if err != nil {
			return err
		} else if len(ids) == 0 || slices.Contains(ids, l.ID) {
			found++
		}
	}
	return env.Would(verb + " " + output.Quantity(found, "dead letter"))
}
