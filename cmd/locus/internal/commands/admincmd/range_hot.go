package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func rangeHot(env *cli.Env) *cobra.Command {
	var limit int
	var byKey bool
	c := &cobra.Command{
		Use: "hot", Short: "List the ranges with the highest CPU load",
		Long: "List the ranges that need most CPU time on their leaseholders, averaged over about 30 s: those of --keyspace\n" +
			"if it is given, else of all keyspaces. A group that causes more than half of a range's work is named,\n" +
			"because no split can help then. With --by-key, list the busiest and the most contended keys instead.\n" +
			"A range whose requests have ascending or descending keys is split only for its size, because one half would get them all.\n\n" +
			"The cpu column is an estimate, as a share of one core. Functions count with their elapsed time, reads and writes are\n" +
			"sampled, and watches and followers are not counted. It is too low for 10 s after a lease transfer or a split.\n\n" +
			"The rates of keys are averaged over about 10 s. One request in 64 is sampled, so keys below about 20 requests a second\n" +
			"rarely appear. Conflicts are transactions that were rejected because the key had changed. Waits are those for a lock\n" +
			"or a reservation, and \"waiting\" is the average number of waiting requests. Each node tracks 128 keys for each list,\n" +
			"and a scan, a batch or a commit counts for only one key.",
		Example: "  locus range hot\n  locus range hot -k flights --limit 3\n  locus range hot --by-key", Args: cli.ExactArgs(0),
	}
	c.Flags().IntVar(&limit, "limit", 10, "maximum number of ranges or keys; 0 lists all that have load")
	c.Flags().BoolVar(&byKey, "by-key", false, "list the keys with the most requests, and those with the most conflicts and waits")
	c.RunE = env.WithDeadline(func([]string) (cli.Action, error) {
		if limit < 0 {
			return nil, errors.New("--limit must not be negative")
		}
		return func(ctx context.Context, db *client.DB) error {
			if byKey {
				keyspace := ""
				if keyspaceChosen(env, c) {
					keyspace = env.Keyspace
				}
				hot, err := db.HotKeys(ctx, keyspace)
				if err != nil {
					return err
				}
				return writeHotKeys(env, hot, limit)
			}
			ranges, err := chosenRanges(ctx, env, c, db)
			if err != nil {
				return err
			}
			if env.JSON() {
				return output.JSON(env.Out, toRangesJSON(env, hottest(ranges, limit)))
			}
			if len(ranges) > 0 {
				noteLocalView(env, ranges[0].LocalView)
			}
			return writeHot(env, hottest(ranges, limit))
		}, nil
	})
	return c
}

// hottest returns the ranges with the most work, the most first. A limit of 0 is none. Nodes of earlier releases tell only
// their requests, so their ranges come last.
func hottest(ranges []client.RangeInfo, limit int) []client.RangeInfo {
	hot := slices.DeleteFunc(slices.Clone(ranges), func(r client.RangeInfo) bool { return r.Work == 0 && r.Requests == 0 })
	slices.SortStableFunc(hot, func(a, b client.RangeInfo) int {
		return cmp.Or(cmp.Compare(b.Work, a.Work), cmp.Compare(b.Requests, a.Requests))
	})
	if limit > 0 && len(hot) > limit {
		return hot[:limit]
	}
	return hot
}

func writeHot(env *cli.Env, hot []client.RangeInfo) error {
	if len(hot) == 0 {
		return env.Println("no range has had work lately")
	}
	t := output.NewTable(">range", "keyspace", "from", "to", ">store", ">cpu", ">requests/s", "hot group")
	for _, r := range hot {
		t.Row(strconv.FormatUint(uint64(r.ID), 10), cmp.Or(r.Keyspace, "-"), keyOrDash(env, r.Start), keyOrDash(env, r.End), strconv.FormatUint(uint64(r.Leaseholder), 10),
			fmt.Sprintf("%.1f%%", 100*float64(r.Work)/float64(time.Second)), output.Count(r.Requests), keyOrDash(env, r.HotGroup))
	}
	if err := t.Write(env.Out, ""); err != nil {
		return err
	}
	if !slices.ContainsFunc(hot, func(r client.RangeInfo) bool { return r.HotGroup != nil }) {
		return nil
	}
	return env.Println("A hot group has more than half of its range's work. Groups are never split: spread that work over more of them.")
}
