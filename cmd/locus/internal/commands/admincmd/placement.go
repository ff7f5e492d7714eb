package admincmd

import (
	"cmp"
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
	"github.com/locuskv/locus/internal/base/lists"
)

// explainedSteps is how many earlier steps "range explain" shows.
const explainedSteps = 3

// PlacementCommand returns "locus placement".
func PlacementCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("placement", "Show and simulate replica and lease movements",
		"  locus placement log\n  locus placement simulate --add 2", placementLog(env), placementSimulate(env))
}

func placementLog(env *cli.Env) *cobra.Command {
	var limit int
	c := &cobra.Command{
		Use: "log [RANGE]", Short: "List what was moved, when and why",
		Long: `List the steps that have changed the replicas, leases and bounds of all ranges, or of one, the oldest first. Each node keeps
the last 1,000 steps of the ranges that it led. They are lost when it restarts.`,
		Example: "  locus placement log\n  locus placement log 17 --limit 10", Args: cobra.MaximumNArgs(1),
	}
	c.Flags().IntVar(&limit, "limit", 100, "number of most recent steps to list")
	c.RunE = env.WithDeadline(func(args []string) (_ cli.Action, err error) {
		var id uint64
		if len(args) > 0 {
			id, err = number("range", args[0])
		}
		if limit < 1 {
			err = errors.New("--limit must be at least 1")
		}
		return func(ctx context.Context, db *client.DB) error {
			steps, silent, err := db.PlacementLog(ctx, client.PlacementLogOptions{Range: client.RangeID(id), Limit: limit})
			if err != nil {
				return err
			}
			if _, text := cli.StoreList(silent, "the steps of%s are missing: no answer\n"); text != "" {
				fmt.Fprint(env.Err, text)
			}
			if env.JSON() {
				return output.JSON(env.Out, toStepsJSON(steps))
			}
			t := output.NewTable("time", ">range", ">on", "step", "reason")
			for _, step := range steps {
				t.Row(step.Time.UTC().Format(time.RFC3339), fmt.Sprint(step.Range), fmt.Sprint("s", step.Store), step.Step, reasonOf(step))
			}
			return t.Write(env.Out, "")
		}, err
	})
	return c
}

func reasonOf(step client.PlacementStep) string {
	if step.Refused != "" {
		return step.Reason + "; refused: " + step.Refused
	}
	return step.Reason
}

// stepJSON is a step of placement in --output json.
type stepJSON struct {
	Time    time.Time      `json:"time"`
	Store   client.StoreID `json:"store"`
	Range   client.RangeID `json:"range"`
	Step    string         `json:"step"`
	Reason  string         `json:"reason"`
	Refused string         `json:"refused,omitempty"`
}

func toStepsJSON(steps []client.PlacementStep) (out []stepJSON) {
	for _, step := range steps {
		step.Time = step.Time.UTC()
		out = append(out, stepJSON(step))
	}
	return out
}

// explanationJSON is the explanation of a range in --output json.
type explanationJSON struct {
	Range  RangeJSON  `json:"range"`
	Wanted string     `json:"wanted"`
	Next   string     `json:"next"`
	Waits  string     `json:"waits"`
	Last   []stepJSON `json:"last"`
	// Transactions is null if no replica has answered.
	Transactions *locksJSON `json:"transactions"`
}

func rangeExplain(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "explain RANGE", Short: "Explain where a range's replicas should be, what happens next, and why",
		Long: "Run the placement driver's planner for a range, and print what it does, or what it waits for, and the last steps.\n" +
			"Then list the oldest locks that transactions hold in the range, and the writes that it has committed for other ranges and\n" +
			"not delivered yet, if there are any.",
		Example: "  locus range explain 17", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		id, err := number("range", args[0])
		return func(ctx context.Context, db *client.DB) error {
			e, err := db.ExplainRange(ctx, client.RangeID(id))
			if err != nil {
				return err
			}
			last, _, err := db.PlacementLog(ctx, client.PlacementLogOptions{Range: e.Range.ID, Limit: explainedSteps})
			if err != nil {
				return err
			}
			if env.JSON() {
				return output.JSON(env.Out, explanationJSON{
					toRangesJSON(env, []client.RangeInfo{e.Range})[0], e.Wanted, e.Next, e.Waits, toStepsJSON(last), toLocksJSON(env, e.Locks),
				})
			}
			return env.Printf("%s", explanationText(env, e, last)+locksText(env, e))
		}, err
	})
	return c
}

func explanationText(env *cli.Env, e client.RangeExplanation, last []client.PlacementStep) string {
	r := e.Range
	text := fmt.Sprintf("range %d of %s", r.ID, cmp.Or(r.Keyspace, "no keyspace"))
	if r.Start != nil {
		text += ", from " + env.Keys().Text(r.Start)
	}
	if r.End != nil {
		text += ", to " + env.Keys().Text(r.End)
	}
	replicas := lists.Map(r.Replicas, func(rep client.ReplicaInfo) string { return replicaText(e, rep) })
	next := cmp.Or(e.Next, "nothing")
	if e.Waits != "" {
		next += ": waits, because " + e.Waits
	}
	text += fmt.Sprintf(": %s\nwanted   %s\nnext     %s\n", strings.Join(replicas, ", "), e.Wanted, next)
	heading := "last"
	for _, step := range slices.Backward(last) {
		text += fmt.Sprintf("%-8s %s %s: %s\n", heading, step.Time.UTC().Format(time.RFC3339), step.Step, reasonOf(step))
		heading = ""
	}
	return text
}

// replicaText names the store of a replica, with what is notable about it.
func replicaText(e client.RangeExplanation, rep client.ReplicaInfo) string {
	var notes []string
	if i := slices.IndexFunc(e.Nodes, func(n client.NodeInfo) bool { return n.Store == rep.Store }); i >= 0 {
		if n := e.Nodes[i]; n.Zone != "" {
			notes = append(notes, "zone "+n.Zone)
		}
		if state := stateOf(e.Nodes[i]); state != "up" {
			notes = append(notes, state)
		}
	}
	if rep.Role != "voter" {
		notes = append(notes, rep.Role)
	}
	if rep.Store == e.Range.Leaseholder {
		notes = append(notes, "leads")
	}
	if len(notes) == 0 {
		return fmt.Sprint("s", rep.Store)
	}
	return fmt.Sprintf("s%d (%s)", rep.Store, strings.Join(notes, ", "))
}
