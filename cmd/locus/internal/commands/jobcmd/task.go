package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// TaskCommand returns "locus task".
func TaskCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("task", "List and cancel deferred calls, and retry or discard failed ones",
		"  locus task list -k images --dead\n  locus task retry ID", taskList(env), taskCancel(env), taskRetry(env), taskDiscard(env))
}

// TaskJSON is a task as "task list -o json" prints it.
type TaskJSON struct {
	ID       string `json:"id"`
	Key      string `json:"key"`
	Function string `json:"function"`
	State    string `json:"state"`
	Created  string `json:"created"`
	Due      string `json:"due,omitempty"`
	Attempts uint32 `json:"attempts"`
	Error    string `json:"error,omitempty"`
}

func taskList(env *cli.Env) *cobra.Command {
	var dead bool
	c := &cobra.Command{
		Use: "list", Short: "List the tasks of a keyspace",
		Long: "List the tasks of a keyspace: calls that wait for their time or for another attempt, calls that have ended within the\n" +
			"last hour, and dead ones, which have failed 10 times. Dead tasks stay until they are retried or discarded.",
		Example: "  locus task list -k images\n  locus task list -k images --dead -o json", Args: cli.ExactArgs(0),
	}
	c.Flags().BoolVar(&dead, "dead", false, "only dead tasks")
	var keys cli.SpanFlags
	keys.Register(c)
	c.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		span, err := keys.Span(env)
		if err != nil {
			return err
		}
		tasks, ks := []TaskJSON{}, db.Keyspace(env.Keyspace)
		for t, err := range ks.TasksIn(ctx, span(ks), dead) {
			if err != nil {
				return err
			}
			tasks = append(tasks, toTaskJSON(t, env.Keys()))
		}
		if env.JSON() {
			return output.JSON(env.Out, tasks)
		}
		table := output.NewTable("id", "key", "function", "state", "due", "attempts", "error")
		for _, t := range tasks {
			table.Row(t.ID, t.Key, t.Function, t.State, t.Due, output.Count(int64(t.Attempts)), output.Printable([]byte(t.Error)))
		}
		return table.Write(env.Out, "")
	}))
	return c
}

func toTaskJSON(t client.TaskInfo, keys output.Keys) TaskJSON {
	out := TaskJSON{
		ID: t.ID, Key: keys.Text(t.Key), Function: t.Function, State: string(t.State), Attempts: t.Attempts,
		Created: t.Created.Time().Format(time.RFC3339),
	}
	if t.Due != 0 {
		out.Due = t.Due.Time().Format(time.RFC3339)
	}
	if t.Err != nil {
		out.Error = t.Err.Error()
	}
	return out
}

func taskCancel(env *cli.Env) *cobra.Command {
	cancel := func(db *client.DB, ctx context.Context, id string) (bool, error) {
		return client.NewFunc[any, any]("").Ticket(db, id).Cancel(ctx) // the id alone names the task
	}
	c := taskChange(env, "cancel", "Delete a waiting task", client.TaskWaiting, cancel)
	c.Flags().String("function", "", "all waiting tasks of this function, even while they create more")
	c.Example += "\n  locus task cancel --function shop:release"
	return c
}

func taskRetry(env *cli.Env) *cobra.Command {
	return taskChange(env, "retry", "Retry a dead task, with 10 new attempts", client.TaskDead, (*client.DB).RetryTask)
}

func taskDiscard(env *cli.Env) *cobra.Command {
	return taskChange(env, "discard", "Delete a dead task", client.TaskDead, (*client.DB).DiscardTask)
}

// taskChanger changes a task, and returns false if it does not have the state for that.
type taskChanger func(db *client.DB, ctx context.Context, id string) (bool, error)

// taskChange is a command that changes tasks which have a state. It ends at the first one that it can't change.
func taskChange(env *cli.Env, verb, short string, state client.TaskState, change taskChanger) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: verb + " ID...", Short: short,
		Example: "  locus task " + verb + " ID   # as locus task list prints it\n  locus task " + verb + " --all -k images",
		Args: func(c *cobra.Command, args []string) error {
			all = all || c.Flags().Changed("function")
			if all && len(args) > 0 {
				return errors.New("give either ids or --all")
			} else if all {
				return nil
			}
			return cli.ExactArgs(max(1, len(args)))(c, args)
		},
	}
	c.Flags().BoolVar(&all, "all", false, fmt.Sprintf("all %s tasks of the keyspace", state))
	var keys cli.SpanFlags
	keys.Register(c)
	dry := cli.DryRunFlag(c)
	c.PreRunE = refuseEmptyFlags
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		span, err := keys.SpanToChange(env)
		if !all && (*dry || slices.ContainsFunc([]string{"prefix", "start", "end"}, c.Flags().Changed)) {
			err = errors.New("--dry-run, --prefix, --start and --end require --all")
		}
		function, _ := c.Flags().GetString("function") // only "cancel" has the flag
		if function == "" && c.Flags().Changed("function") {
			err = errors.New("--function needs the name of a function")
		}
		app, _, _ := appfmt.Split(function)
		return func(ctx context.Context, db *client.DB) error {
			ks := db.Keyspace(cmp.Or(app, env.Keyspace))
			if function != "" && !*dry {
				return cancelTasksOf(ctx, env, ks, span(ks), function)
			}
			if all {
				ids, err := taskIDs(ctx, ks, span(ks), state, function)
				if err != nil {
					return err
				} else if *dry {
					return env.Would(verb + " " + output.Quantity(len(ids), "task"))
				}
				return changeAllTasks(ctx, env, db, ids, change)
			}
			for _, id := range args {
				changed, err := change(db, ctx, id)
				if err == nil && !changed {
					err = fmt.Errorf("there is no %s task %s: locus task list shows the tasks of a keyspace and their states", state, id)
				}
				if err != nil {
					return err
				}
			}
			return nil
		}, err
	})
	return c
}

func cancelTasksOf(ctx context.Context, env *cli.Env, ks *client.Keyspace, span client.Span, function string) error {
	n, err := ks.CancelTasks(ctx, span, function)
	if err != nil {
		return fmt.Errorf("after %d tasks: %w", n, err)
	}
	count := output.Quantity(n, "task")
	return env.PrintResult(map[string]int{"tasks": n}, "%s of %s in %s\n", count, function, ks.Name())
}

// taskIDs lists the tasks of a span that have a state, and a function unless that is empty.
func taskIDs(
	ctx context.Context, ks *client.Keyspace, span client.Span, state client.TaskState, function string,
) (ids []string, _ error) {
	for t, err := range ks.TasksIn(ctx, span, state == client.TaskDead) {
		if err != nil {
			return nil, err
		}
		if t.State == state && t.Function == cmp.Or(function, t.Function) {
			ids = append(ids, t.ID)
		}
	}
	return ids, nil
}

// changeAllTasks changes tasks in order, and prints their number. It takes a complete list, so that a task that fails again
// at once is not retried twice.
func changeAllTasks(ctx context.Context, env *cli.Env, db *client.DB, ids []string, change taskChanger) error {
	var count int64
	for i, id := range ids {
		changed, err := change(db, ctx, id)
		if err != nil {
			return fmt.Errorf("after %d of %d tasks: %w", i, len(ids), err)
		}
		if changed {
			count++
		}
	}
	return env.PrintResult(map[string]int64{"tasks": count}, "%s\n", output.Quantity(count, "task"))
}
