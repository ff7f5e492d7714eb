package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// RangeCommand returns "locus range".
func RangeCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("range", "List, split, merge and check ranges, and transfer their leases",
		"  locus range list\n  locus range split --at LAS -k flights", rangeList(env), rangeHot(env), rangeSplit(env), rangeMerge(env), rangeTransfer(env), rangeExplain(env), rangeCheck(env))
}

func rangeList(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List ranges in key order",
		Long:    "List ranges in key order: those of --keyspace if it is given, else all, the system's included.",
		Example: "  locus range list\n  locus range list -k flights", Args: cli.ExactArgs(0),
	}
	c.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		ranges, err := chosenRanges(ctx, env, c, db)
		if err != nil {
			return err
		}
		if env.JSON() {
			return output.JSON(env.Out, toRangesJSON(env, ranges))
		}
		if len(ranges) > 0 {
			noteLocalView(env, ranges[0].LocalView)
		}
		return rangeTable(env, ranges).Write(env.Out, "")
	}))
	return c
}

// chosenRanges returns the ranges of --keyspace if it is given, else all.
func chosenRanges(ctx context.Context, env *cli.Env, cmd *cobra.Command, db *client.DB) ([]client.RangeInfo, error) {
	if keyspaceChosen(env, cmd) {
		return db.Keyspace(env.Keyspace).Ranges(ctx)
	}
	return db.Ranges(ctx)
}

func keyspaceChosen(env *cli.Env, cmd *cobra.Command) bool {
	return cmd.Flags().Changed("keyspace") || env.Getenv("LOCUS_KEYSPACE") != ""
}

// RangeJSON is a range in --output json. Without a start or an end it reaches to that end of its keyspace.
type RangeJSON struct {
	ID          uint64        `json:"id"`
	Keyspace    string        `json:"keyspace,omitempty"`
	Start       *string       `json:"start,omitempty"`
	End         *string       `json:"end,omitempty"`
	Leaseholder uint64        `json:"leaseholder,omitempty"` // id of its store
	Term        uint64        `json:"term"`
	ConfEpoch   uint64        `json:"conf_epoch"`
	BoundsEpoch uint64        `json:"bounds_epoch"`
	Pinned      bool          `json:"pinned,omitempty"` // a user requested the boundary at its start
	Records     uint64        `json:"records"`
	Bytes       uint64        `json:"bytes"`
	Requests    uint64        `json:"requests_per_second"`
	Work        float64       `json:"cpu_seconds_per_second"`
	HotGroup    *string       `json:"hot_group,omitempty"`
	Replicas    []replicaJSON `json:"replicas"`
	localViewJSON
}

type replicaJSON struct {
	Store uint64 `json:"store"`
	ID    uint64 `json:"id"`
	Role  string `json:"role"`
}

func toRangesJSON(env *cli.Env, ranges []client.RangeInfo) []RangeJSON {
	bound := func(b []byte) *string {
		if b == nil {
			return nil
		}
		text := env.Keys().Text(b)
		return &text
	}
	out := make([]RangeJSON, 0, len(ranges))
	for _, r := range ranges {
		j := RangeJSON{
			ID: uint64(r.ID), Keyspace: r.Keyspace, Start: bound(r.Start), End: bound(r.End),
			Leaseholder: uint64(r.Leaseholder), Term: r.Term, ConfEpoch: r.ConfEpoch, BoundsEpoch: r.BoundsEpoch, Pinned: r.Pinned,
			Records: r.Records, Bytes: r.Bytes, Requests: r.Requests, Work: r.Work.Seconds(), HotGroup: bound(r.HotGroup),
			Replicas: []replicaJSON{}, localViewJSON: toLocalViewJSON(r.LocalView),
		}
		for _, x := range r.Replicas {
			j.Replicas = append(j.Replicas, replicaJSON{uint64(x.Store), x.ID, x.Role})
		}
		out = append(out, j)
	}
	return out
}

// rangeTable lists ranges. The store of the leaseholder is marked with a star, and a replica that is not a voter with
// its role.
func rangeTable(env *cli.Env, ranges []client.RangeInfo) *output.Table {
	t := output.NewTable(">range", "keyspace", "from", "to", "stores", ">records", ">size", "epoch")
	for _, r := range ranges {
		var stores []string
		for _, x := range r.Replicas {
			text := strconv.FormatUint(uint64(x.Store), 10)
			if x.Store == r.Leaseholder {
				text += "*"
			}
			if x.Role != "voter" {
				text += "(" + x.Role + ")"
			}
			stores = append(stores, text)
		}
		name := cmp.Or(r.Keyspace, "-")
		t.Row(strconv.FormatUint(uint64(r.ID), 10), name, keyOrDash(env, r.Start), keyOrDash(env, r.End), strings.Join(stores, " "),
			output.Count(r.Records), output.Bytes(r.Bytes), fmt.Sprintf("%d.%d", r.ConfEpoch, r.BoundsEpoch))
	}
	return t
}

func keyOrDash(env *cli.Env, key []byte) string {
	if key == nil {
		return "-"
	}
	return env.Keys().Text(key)
}

func rangeSplit(env *cli.Env) *cobra.Command {
	var at string
	c := &cobra.Command{
		Use: "split [RANGE]", Short: "Split a range, in its middle or at a key",
		Long: "Split a range: the one with the given number in the middle of its records, or, with --at, the range of\n" +
			"--keyspace that holds the key, at the start of that key's group. No data moves; to find the middle, the\n" +
			"range's keys are read.",
		Example: "  locus range split 7\n  locus range split -k flights --at LAS",
		Args:    cobra.ArbitraryArgs,
	}
	c.Flags().StringVar(&at, "at", "", "first key of the right-hand range")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		split, err := prepareSplit(env, args, at)
		return func(ctx context.Context, db *client.DB) error {
			made, err := split(ctx, db)
			if err != nil {
				return err
			}
			key := env.Keys().Text(made.Key)
			return env.PrintResultLine(splitJSON{uint64(made.Left), uint64(made.Right), key}, "range %d ends at %s, where range %d begins\n", made.Left, key, made.Right)
		}, err
	})
	return c
}

// splitJSON is the result of a split.
type splitJSON struct {
	Left  uint64 `json:"left"`
	Right uint64 `json:"right"`
	Key   string `json:"key"`
}

// prepareSplit returns the function that splits the range with the given number, or the range that holds the key --at.
func prepareSplit(env *cli.Env, args []string, at string) (func(context.Context, *client.DB) (client.Split, error), error) {
	if (len(args) == 1) == (at != "") || len(args) > 1 {
		return nil, errors.New("locus range split takes either a range ID or --at KEY")
	}
	if at == "" {
		id, err := number("range", args[0])
		return func(ctx context.Context, db *client.DB) (client.Split, error) {
			return db.SplitRange(ctx, client.RangeID(id))
		}, err
	}
	key, err := env.Keys().Parse(at)
	return func(ctx context.Context, db *client.DB) (client.Split, error) {
		return db.Keyspace(env.Keyspace).Split(ctx, key)
	}, err
}

func rangeTransfer(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "transfer RANGE STORE", Short: "Make a store's replica the leaseholder of a range",
		Example: "  locus range transfer 7 2", Args: cli.ExactArgs(2),
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		id, err1 := number("range", args[0])
		store, err2 := number("store", args[1])
		return func(ctx context.Context, db *client.DB) error {
			if err := db.TransferRange(ctx, client.RangeID(id), client.StoreID(store)); err != nil {
				return err
			}
			return env.PrintResultLine(transferJSON{id, store}, "range %d is led by store %d\n", id, store)
		}, cmp.Or(err1, err2)
	})
	return c
}

// transferJSON is the result of a transfer.
type transferJSON struct {
	Range       uint64 `json:"range"`
	Leaseholder uint64 `json:"leaseholder"`
}

// number parses the id of a range or a store, with or without the letter that logs put before it (r7, s2).
func number(what, text string) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimLeft(text, "rs"), 10, 64)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q is not a valid %s ID", text, what)
	}
	return n, nil
}
