package admincmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

const recoverExample = "  locus recover plan --lost 2,3 > plan.json\n  locus recover apply plan.json"

const recoveryLoss = `What may be lost in these ranges:
  - Writes after the time shown, even acknowledged ones. In range 1 these are changes of keyspaces, functions and
    users, so a revoked grant or token may be valid again.
  - Parts of recent transactions. Recent tasks, messages and job steps may be missing or run twice.
  - All history. Watchers, sinks, triggers, window jobs and snapshot reads stop with an error.
  - Recent handovers of locks. Stop the programs that use locks until the recovery is finished; it ends all leases.
`

const openTransactions = `"open transactions": the survivor has keys locked by unfinished transactions. The locks end after the recovery,
but such a transaction may be applied in only some of its ranges. Check the application's invariants for those keys.
`

// RecoverCommand returns "locus recover".
func RecoverCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("recover", "Bring back ranges that have permanently lost their majority, from the surviving replicas", recoverExample, recoverPlan(env), recoverApply(env))
}

func recoverPlan(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "plan --lost STORE,...", Short: "Show what can be saved without some stores; change nothing",
		Long: `Ask all other nodes what is left without the stores in --lost. This needs no quorum and changes nothing.
The plan goes to standard output as JSON, and a summary of what may be lost to standard error.`,
		Example: recoverExample, Args: cli.ExactArgs(0),
	}
	names := c.Flags().StringSlice("lost", nil, "stores whose data is gone for good, STORE,...")
	c.RunE = env.WithDeadline(func([]string) (cli.Action, error) {
		var lost []client.StoreID
		for _, name := range *names {
			id, err := number("store", name)
			if err != nil {
				return nil, err
			}
			lost = append(lost, client.StoreID(id))
		}
		if len(lost) == 0 {
			return nil, errors.New(`name the lost stores with --lost: see "locus node list"`)
		}
		return func(ctx context.Context, db *client.DB) error {
			plan, err := db.PlanRecovery(ctx, lost...)
			if err != nil {
				return err
			}
			return errors.Join(output.JSON(env.Out, plan), printRecoveryPlan(env.Err, plan))
		}, nil
	})
	return c
}

func printRecoveryPlan(w io.Writer, plan client.RecoveryPlan) error {
	if len(plan.Ranges) == 0 {
		_, err := fmt.Fprintln(w, `Every range has its majority. To remove a lost node, use "locus node decommission STORE".`)
		return err
	}
	t, empty := output.NewTable("range", "keys", "survivor", "newest write there", "voters lost"), 0
	for _, r := range plan.Ranges {
		if r.Range == 0 {
			t.Row("-", r.Keys, "none: begins empty", "-", "all")
			empty++
			continue
		}
		survivor := fmt.Sprintf("s%d", r.Survivor)
		if r.Damaged {
			survivor += ", damaged"
		}
		if r.Locked {
			survivor += ", open transactions"
		}
		t.Row(fmt.Sprint(uint64(r.Range)), r.Keys, survivor, r.Newest.Format(time.RFC3339), fmt.Sprintf("%d of %d", r.LostVoters, r.Voters))
	}
	text := fmt.Sprintf("\nRanges that keep their majority: %s\n%s", output.Count(plan.IntactRanges), recoveryLoss)
	if empty > 0 {
		text += fmt.Sprintf("  - ALL data of %s without a survivor.\n", output.Quantity(empty, "span"))
	}
	if slices.ContainsFunc(plan.Ranges, func(r client.LostRange) bool { return r.Locked }) {
		text += openTransactions
	}
	if err := t.Write(w, ""); err != nil {
		return err
	}
	_, err := io.WriteString(w, text)
	return err
}

func recoverApply(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "apply FILE", Short: "Carry out a plan, and give up the writes that only the lost stores had",
		Long: `Exclude the lost stores of a plan for ever, and continue each lost range from its surviving replica. This can't be
undone, so the command asks for the cluster's ID. It returns when every range serves, without a limit unless --timeout is
given. If it is interrupted, or a node crashes, run it again.`,
		Example: recoverExample, Args: cli.ExactArgs(1),
	}
	confirm := c.Flags().String("confirm", "", "the cluster's `ID`, instead of typing it")
	c.RunE = env.WithChosenDeadline(func(args []string) (cli.Action, error) {
		plan, err := readRecoveryPlan(args[0])
		if err == nil {
			err = confirmRecovery(env, plan, *confirm)
		}
		return func(ctx context.Context, db *client.DB) error { return applyRecovery(ctx, env, db, plan) }, err
	})
	return c
}

func readRecoveryPlan(path string) (plan client.RecoveryPlan, err error) {
	data, err := os.ReadFile(path)
	if err == nil && (json.Unmarshal(data, &plan) != nil || plan.ClusterID == "" || len(plan.LostStores) == 0) {
		err = fmt.Errorf(`%s is not the output of "locus recover plan"`, path)
	}
	return plan, err
}

func confirmRecovery(env *cli.Env, plan client.RecoveryPlan, id string) error {
	if id == "" && env.SharedClient == nil { // the shell reads standard input itself
		if err := printRecoveryPlan(env.Err, plan); err != nil {
			return err
		}
		fmt.Fprintf(env.Err, "This excludes %s for ever. To go on, type the cluster's ID (%s):\n", lostStores(plan), plan.ClusterID)
		id, _ = bufio.NewReader(env.In).ReadString('\n') // the input may end without a line break
	}
	if strings.TrimSpace(id) != plan.ClusterID {
		return fmt.Errorf("not confirmed, and nothing was changed: give the cluster's ID, as in --confirm %s", plan.ClusterID)
	}
	return nil
}

func applyRecovery(ctx context.Context, env *cli.Env, db *client.DB, plan client.RecoveryPlan) error {
	told := time.Now()
	err := db.ApplyRecovery(ctx, plan, func(remaining uint64, waits string) {
		if time.Since(told) >= progressEvery {
			told = time.Now()
			fmt.Fprintln(env.Err, strings.TrimSuffix(output.Quantity(remaining, "range")+" left; "+waits, "; "))
		}
	})
	if err != nil {
		return err
	}
	result := map[string]any{"recovered_ranges": len(plan.Ranges), "lost_stores": plan.LostStores}
	return env.PrintResult(result, `recovered %s; every range serves
1. Wipe the data directories of %s before their machines start again: among themselves they would serve old data.
2. Start new nodes with empty directories and --join, and run "locus status --wait --survive 1".
3. Run "locus job list", and resynchronize sinks, triggers and watchers with --existing. It sends no deletes, so
   first clear each receiver's copy, which may have writes that are gone.
4. If the cluster has users, check "locus user list" and "locus token list", and repeat recent revocations.
5. Run "locus table repair" on each table with a recovered range: its records and its indexes may disagree.
`, output.Quantity(len(plan.Ranges), "range"), lostStores(plan))
}

func lostStores(plan client.RecoveryPlan) string {
	names := lists.Map(plan.LostStores, func(id client.StoreID) string { return fmt.Sprintf("s%d", id) })
	return strings.Join(names, ", ")
}
