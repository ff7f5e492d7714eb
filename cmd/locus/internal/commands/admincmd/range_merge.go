package admincmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func rangeMerge(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "merge RANGE", Short: "Merge a range with its right neighbour",
		Long: `Merge a range with the next range of its keyspace. Neither may have been written in the last 10 minutes, and
together they must fit into one range. If the neighbour is on other nodes, its replicas are moved first.

To merge all small ranges of a keyspace, use "locus keyspace alter NAME --merge all".`,
		Example: "  locus range merge 17", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithChosenDeadline(func(args []string) (cli.Action, error) {
		id, err := number("range", args[0])
		return func(ctx context.Context, db *client.DB) error {
			if err := db.MergeRange(ctx, client.RangeID(id)); err != nil {
				return err
			}
			return env.PrintResultLine(mergeJSON{id}, "range %d has taken over the keys of its right neighbour\n", id)
		}, err
	})
	return c
}

// mergeJSON is the result of a merge.
type mergeJSON struct {
	Range uint64 `json:"range"`
}

const mergeUsage = "which small, idle ranges merge automatically: off, on (keeps requested boundaries) or all"

// mergeFlag is the value of --merge; 0: it was not given.
type mergeFlag client.MergePolicy

func (*mergeFlag) Type() string { return "policy" }

func (f *mergeFlag) String() string {
	if *f == 0 {
		return ""
	}
	return client.MergePolicy(*f).String()
}

func (f *mergeFlag) Set(text string) error {
	for _, p := range []client.MergePolicy{client.MergeOff, client.MergeOn, client.MergeAll} {
		if text == p.String() {
			*f = mergeFlag(p)
			return nil
		}
	}
	return errors.New("it must be off, on or all")
}
