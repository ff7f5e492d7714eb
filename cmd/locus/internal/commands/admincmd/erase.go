package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/text/duration"
)

// obstacleWait is how long "locus erase" waits for obstacles to pass. It is enough for the restart of a node.
const obstacleWait = 2 * time.Minute

// EraseCommand returns "locus erase".
func EraseCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "erase", Short: "Remove deleted, overwritten, expired and dropped data from the files of all nodes",
		Long: `Remove from the files of all nodes what has been deleted, overwritten, expired or dropped so far. That takes at
least the retention window. The command fails if an obstacle, such as a hold or an absent node, lasts for two minutes.
It also deletes finished jobs. The erasure continues without the command, and "locus status" shows its state.`,
		Example: "  locus erase\n  locus erase --every 7d", Args: cli.ExactArgs(0),
	}

	wait := c.Flags().Bool("wait", false, "follow the last erasure without requesting another")
	cancel := c.Flags().Bool("cancel", false, "cancel the running erasure")
	every := c.Flags().String("every", "", "schedule erasures at this `interval`, such as 7d; 0 ends the schedule")
	c.MarkFlagsMutuallyExclusive("wait", "cancel", "every")

	c.RunE = env.WithChosenDeadline(func([]string) (_ cli.Action, err error) {
		var interval time.Duration
		if c.Flags().Changed("every") {
			interval, err = duration.Parse(*every)
		}

		return func(ctx context.Context, db *client.DB) (err error) {
			var e client.Erasure
			switch {
			case *cancel:
				if e, err = db.CancelErasure(ctx); err == nil {
					return env.PrintResult(toErasureJSON(e), "canceled: no erasure is running\n")
				}
			case *every != "":
				e, err = db.EraseEvery(ctx, interval)
			case *wait:
				e, err = followErasure(ctx, env, db.Status, 0)
			default:
				if e, err = db.Erase(ctx); err == nil {
					fmt.Fprintln(env.Err,
						`the erasure continues if this command ends; "locus erase --wait" follows it again`)
					e, err = followErasure(ctx, env, db.Status, e.Requested)
				}
			}
			if err != nil {
				return err
			}
			return env.PrintResult(toErasureJSON(e), "%s\n", erasureText(e))
		}, err
	})
	return c
}

// followErasure prints the progress until the erasure that was requested at a timestamp is complete. A request of 0
// stands for the last one. It gives up once the erasure has been blocked for obstacleWait.
func followErasure(
	ctx context.Context, env *cli.Env, status func(context.Context) (client.Status, error), request client.Timestamp,
) (client.Erasure, error) {
	shown := ""
	unblocked := time.Now()
	for {
		st, err := status(ctx)
		e := st.Erasure
		request = cmp.Or(request, e.Requested)
		line := erasurePhase(e)

		// An unavailable cluster is an obstacle like any other, and any other error ends the wait.
		fatal := err != nil && (ctx.Err() != nil || cli.ExitStatus(err) != cli.StatusUnavailable)
		switch {
		case fatal:
			return e, cmp.Or(ctx.Err(), err)
		case err != nil || st.LocalView != nil:
			line = "no placement driver answers"
		case request != 0 && e.ErasedBefore >= request:
			return e, nil
		case e.Phase == "":
			return e, errors.New(`the erasure was canceled or never requested: "locus erase" starts one`)
		case len(e.Obstacles) > 0:
			line = strings.Join(e.Obstacles, "\n")
		default:
			unblocked = time.Now()
		}
		if time.Since(unblocked) > obstacleWait {
			return e, fmt.Errorf(
				`the erasure is blocked: %s; it then continues, and "locus erase --wait" follows it`, line)
		}

		if line != shown {
			fmt.Fprintln(env.Err, line)
		}
		shown = line
		_ = retry.Sleep(ctx, progressEvery) // the next request reports the end of ctx
	}
}

func erasurePhase(e client.Erasure) string {
	until := e.Until.Time().UTC().Format(time.RFC3339)
	switch e.Phase {
	case "deleting":
		return "deleting expired records and the results kept for retries, idempotency keys and tasks, " +
			"until at least " + until
	case "retaining":
		return "waiting for the retention window, until " + until
	case "rewriting":
		return "rewriting files: " + output.Bytes(e.BytesLeft) + " of tables left, and then the Raft logs"
	}
	return "waiting for dropped keyspaces and finished jobs to be deleted, and for all nodes to begin"
}

func erasureText(e client.Erasure) string {
	text := "no erasure has completed"
	if e.ErasedBefore != 0 {
		text = "everything deleted before " + e.ErasedBefore.Time().UTC().Format(time.RFC3339) + " is erased"
	}
	if e.Phase != "" {
		text += "; an erasure is " + erasurePhase(e)
	}
	if e.Every != 0 {
		text += "; erasures run every " + duration.Format(e.Every)
	}
	return text
}

// erasureJSON is the state of erasures in --output json.
type erasureJSON struct {
	ErasedBefore int64   `json:"erased_before_seconds,omitempty"` // Unix time
	Phase        string  `json:"phase,omitempty"`
	Every        float64 `json:"every_seconds,omitempty"`
}

func toErasureJSON(e client.Erasure) erasureJSON {
	return erasureJSON{e.ErasedBefore.Time().Unix(), e.Phase, e.Every.Seconds()}
}
