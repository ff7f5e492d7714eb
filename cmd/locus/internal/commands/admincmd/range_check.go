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
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	// repairPoll is the time between two looks at a repair.
	repairPoll = 250 * time.Millisecond
	// An unchecked range is tried checkAttempts times, checkPause apart, because a split or a move may have been in the way.
	checkAttempts = 3
	checkPause    = 500 * time.Millisecond
)

func rangeCheck(env *cli.Env) *cobra.Command {
	var repair bool
	c := &cobra.Command{
		Use: "check [RANGE...]", Short: "Compare the replicas of ranges, and replace damaged ones",
		Long: `Compare the replicas of the given ranges, or of those of --keyspace if it is given, or else of all, one after another. The
nodes also do that automatically, once a day. Writes are not blocked, and a range takes a few seconds. The results are:

  equal      all voters have the same data
  damaged    a majority agree, and a replica differs; it serves nothing from then on
  unclear    replicas differ, and no majority agrees; nothing is changed
  unchecked  there is no verdict, for the reason that is given

The cluster automatically replaces damaged replicas on at most one store per day. --repair replaces them on any, waits for that,
and compares again. The exit status is 1 if a range is left damaged or unclear, and else 5 if one is unchecked.`,
		Example: "  locus range check\n  locus range check -k flights\n  locus range check 17 --repair", Args: cobra.ArbitraryArgs,
	}
	c.Flags().BoolVar(&repair, "repair", false, "replace the replicas that are found damaged, and wait for that")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		named := cmd.Flags().Changed("keyspace")
		return env.WithChosenDeadline(func(args []string) (cli.Action, error) {
			if named && len(args) > 0 {
				return nil, errors.New("locus range check takes either range IDs or --keyspace")
			}
			var ranges []client.RangeID
			for _, arg := range args {
				id, err := number("range", arg)
				if err != nil {
					return nil, err
				}
				ranges = append(ranges, client.RangeID(id))
			}
			return func(ctx context.Context, db *client.DB) error {
				k := &rangeChecker{env: env, db: db, repair: repair, results: make(map[client.RangeID]client.CheckResult)}
				switch {
				case len(ranges) > 0:
					return errors.Join(k.checkEach(ctx, ranges), k.outcome())
				case named || env.Getenv("LOCUS_KEYSPACE") != "":
					return k.checkAll(ctx, db.Keyspace(env.Keyspace).Ranges)
				}
				return k.checkAll(ctx, db.Ranges)
			}, nil
		})(cmd, args)
	}
	return c
}

// rangeChecker checks ranges and prints the results.
type rangeChecker struct {
	env     *cli.Env
	db      *client.DB
	repair  bool
	results map[client.RangeID]client.CheckResult // the last one of each range
}

// checkAll checks the ranges of a list, and then those that have been added or have changed their bounds meanwhile.
func (k *rangeChecker) checkAll(ctx context.Context, list func(context.Context) ([]client.RangeInfo, error)) error {
	seen := make(map[client.RangeID]uint64) // bounds epochs
	for {
		ranges, err := list(ctx)
		if err != nil {
			return err
		}
		var todo []client.RangeID
		for _, r := range ranges {
			if at, ok := seen[r.ID]; !ok || at < r.BoundsEpoch {
				seen[r.ID], todo = r.BoundsEpoch, append(todo, r.ID)
			}
		}
		if len(todo) == 0 {
			return k.outcome()
		}
		for _, id := range todo {
			err := k.checkEach(ctx, []client.RangeID{id})
			if err == nil && k.results[id] != client.CheckUnchecked {
				continue
			}
			current, listErr := list(ctx)
			if listErr == nil && !slices.ContainsFunc(current, func(r client.RangeInfo) bool { return r.ID == id }) {
				delete(k.results, id) // it was merged into a range that the next round checks
			} else if err != nil {
				return err
			}
		}
	}
}

func (k *rangeChecker) checkEach(ctx context.Context, ranges []client.RangeID) error {
	for _, id := range ranges {
		check, err := k.check(ctx, id)
		if err == nil && k.repair && check.Result == client.CheckDamaged {
			if err = k.replace(ctx, check); err == nil {
				check, err = k.check(ctx, id)
			}
		}
		if err != nil {
			return err
		}
		k.results[id] = check.Result
	}
	return nil
}

// check checks one range and prints the result.
func (k *rangeChecker) check(ctx context.Context, id client.RangeID) (client.RangeCheck, error) {
	check, err := k.db.CheckRange(ctx, id)
	for attempt := 1; err == nil && check.Result == client.CheckUnchecked && attempt < checkAttempts && k.mayPass(ctx, check); attempt++ {
		if err = retry.Sleep(ctx, checkPause); err == nil {
			check, err = k.db.CheckRange(ctx, id)
		}
	}
	if err != nil {
		return check, err
	}
	return check, k.env.PrintResultLine(toRangeCheckJSON(check), "range %d: %s\n", id, checkText(check))
}

// mayPass says whether another attempt may bring a verdict soon: the range has several voters, and all their nodes are up.
func (k *rangeChecker) mayPass(ctx context.Context, check client.RangeCheck) bool {
	e, err := k.db.ExplainRange(ctx, check.Range)
	return err == nil && len(e.Nodes) > 1 && !slices.ContainsFunc(e.Nodes, func(n client.NodeInfo) bool { return n.State != "up" })
}

// replace asks for the repair of a range until its damaged replicas are gone, and it has as many voters as before or nothing
// more is planned for it. It prints what the repair waits for.
func (k *rangeChecker) replace(ctx context.Context, check client.RangeCheck) error {
	said := ""
	for {
		if _, err := k.db.RepairRange(ctx, check.Range); err != nil {
			return err
		}
		e, err := k.db.ExplainRange(ctx, check.Range)
		if err != nil {
			return err
		}
		pending := slices.ContainsFunc(e.Range.Replicas, func(r client.ReplicaInfo) bool {
			return r.Role != "voter" || slices.ContainsFunc(check.Replicas, func(c client.CheckedReplica) bool { return c.Damaged && c.ID == r.ID })
		})
		placed := e.Next == "" && e.Waits == "" || strings.HasPrefix(e.Next, "merge ") // a merge is no part of the repair
		if !pending && (len(e.Range.Replicas) >= len(check.Replicas) || placed) {
			return nil
		}
		if e.Waits != "" && e.Waits != said {
			said = e.Waits
			fmt.Fprintf(k.env.Err, "range %d: the repair waits: %s\n", check.Range, said)
		}
		if err := retry.Sleep(ctx, repairPoll); err != nil {
			return err
		}
	}
}

// outcome returns an error unless all ranges are equal.
func (k *rangeChecker) outcome() error {
	counts := make(map[client.CheckResult]int)
	for _, result := range k.results {
		counts[result]++
	}
	var parts []string
	for _, result := range []client.CheckResult{client.CheckEqual, client.CheckDamaged, client.CheckUnclear, client.CheckUnchecked} {
		if n := counts[result]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, result))
		}
	}
	summary := "ranges: " + strings.Join(parts, ", ")
	switch {
	case counts[client.CheckDamaged] > 0 && !k.repair:
		return fmt.Errorf(`%s; "locus status" says whether the cluster replaces the damaged replicas automatically, and --repair does so`, summary)
	case counts[client.CheckDamaged]+counts[client.CheckUnclear] > 0:
		return errors.New(summary)
	case counts[client.CheckUnchecked] > 0:
		fmt.Fprintln(k.env.Err, summary)
		return cli.Printed(&client.UnavailableError{Reason: summary})
	case counts[client.CheckEqual] > 1:
		fmt.Fprintln(k.env.Err, summary)
	}
	return nil
}

// checkText describes the result of a check, in one line unless replicas differ.
func checkText(c client.RangeCheck) string {
	var stores, damaged, lines []string
	for _, r := range slices.SortedFunc(slices.Values(c.Replicas), func(a, b client.CheckedReplica) int { return cmp.Compare(a.Store, b.Store) }) {
		name := fmt.Sprint("s", r.Store)
		stores = append(stores, name)
		if r.Damaged {
			damaged = append(damaged, name)
		}
		line := fmt.Sprintf("  %s has %s records, digest %016x", name, output.Count(r.Records), r.Digest)
		if r.Failure != "" {
			line = fmt.Sprintf("  %s: %s", name, r.Failure)
		}
		lines = append(lines, line)
	}
	if c.File != "" {
		count := output.Count(c.Differing)
		if c.More {
			count = "at least " + count
		}
		lines = append(lines, fmt.Sprintf("  records that differ: %s, listed in %s on the node of s%d", count, c.File, c.Store))
	}
	switch c.Result {
	case client.CheckEqual:
		return "equal on " + strings.Join(stores, " ")
	case client.CheckDamaged:
		return fmt.Sprintf("damaged on %s\n%s", strings.Join(damaged, " "), strings.Join(lines, "\n"))
	case client.CheckUnclear:
		return "unclear: no majority agrees\n" + strings.Join(lines, "\n")
	}
	return "unchecked: " + c.Reason
}

// RangeCheckJSON is the result of one check in --output json.
type RangeCheckJSON struct {
	Range     client.RangeID       `json:"range"`
	Result    client.CheckResult   `json:"result"`
	Reason    string               `json:"reason,omitempty"`
	Timestamp string               `json:"timestamp,omitempty"`
	Replicas  []checkedReplicaJSON `json:"replicas"`
	CheckedBy client.StoreID       `json:"checked_by,omitempty"`
	File      string               `json:"file,omitempty"`
	Differing uint64               `json:"differing,omitempty"`
	More      bool                 `json:"more,omitempty"`
}

type checkedReplicaJSON struct {
	Store   client.StoreID `json:"store"`
	ID      uint64         `json:"id"`
	Digest  string         `json:"digest,omitempty"`
	Records uint64         `json:"records"`
	Damaged bool           `json:"damaged"`
	Failure string         `json:"failure,omitempty"`
}

func toRangeCheckJSON(c client.RangeCheck) RangeCheckJSON {
	out := RangeCheckJSON{
		Range: c.Range, Result: c.Result, Reason: c.Reason, Replicas: []checkedReplicaJSON{}, CheckedBy: c.Store,
		File: c.File, Differing: c.Differing, More: c.More,
	}
	if c.Timestamp != 0 {
		out.Timestamp = c.Timestamp.String()
	}
	for _, r := range c.Replicas {
		j := checkedReplicaJSON{Store: r.Store, ID: r.ID, Records: r.Records, Damaged: r.Damaged, Failure: r.Failure}
		if r.Digest != 0 {
			j.Digest = fmt.Sprintf("%016x", r.Digest)
		}
		out.Replicas = append(out.Replicas, j)
	}
	return out
}
