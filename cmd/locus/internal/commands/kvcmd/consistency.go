package kvcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/text/duration"
)

// consistencyFlag is --consistency and --at: which writes a read may miss (docs/guide/consistency.md).
type consistencyFlag struct {
	text string
	at   cli.AtFlag
}

func (f *consistencyFlag) register(c *cobra.Command) {
	c.Flags().StringVar(&f.text, "consistency", "",
		"linearizable, snapshot[=TIMESTAMP], stale=DURATION or eventual; by default linearizable, "+
			"but snapshot for a scan of more than 1 MiB in several ranges")
	f.at.Register(c, "read the data as of this time")
}

// readOptions returns the options of a read. It asks the cluster for a timestamp if the level needs one.
type readOptions func(ctx context.Context, db *client.DB) ([]client.ReadOption, error)

// parse reads the flag.
func (f *consistencyFlag) parse() (readOptions, error) {
	always := func(o ...client.ReadOption) readOptions {
		return func(context.Context, *client.DB) ([]client.ReadOption, error) { return o, nil }
	}
	level, value, has := strings.Cut(f.text, "=")
	switch {
	case f.at.Given() && (has || level != "" && level != cli.LevelSnapshot):
		return nil, fmt.Errorf("--at and --consistency %s cannot be used together", f.text)
	case f.at.Given():
		return asOf(&f.at), nil
	case f.text == "":
		return always(), nil
	case level == cli.LevelLinearizable && !has:
		return always(client.Linearizable()), nil
	case level == cli.LevelEventual && !has:
		return always(client.Eventual()), nil
	case level == cli.LevelSnapshot && !has:
		return fresh, nil
	case level == cli.LevelSnapshot:
		var at cli.AtFlag
		if err := at.Set(value); err != nil {
			return nil, fmt.Errorf("--consistency snapshot=%s: %w", value, err)
		}
		return asOf(&at), nil
	case level == cli.LevelStale && has:
		d, err := duration.Parse(value)
		if err != nil || d < 0 {
			return nil, fmt.Errorf("--consistency stale=%s: %q is not a duration such as 500ms or 2s", value, value)
		}
		return always(client.MaxStaleness(d)), nil
	}
	return nil, fmt.Errorf("--consistency %q must be linearizable, snapshot, snapshot=TIMESTAMP, stale=DURATION or eventual", f.text)
}

// fresh returns the options to read at a timestamp that is above every write acknowledged before, in all keyspaces.
func fresh(ctx context.Context, db *client.DB) ([]client.ReadOption, error) {
	s, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return []client.ReadOption{client.AtTimestamp(s.Timestamp())}, s.Close()
}

// asOf returns the options to read at the time of a flag.
func asOf(flag *cli.AtFlag) readOptions {
	return func(ctx context.Context, db *client.DB) ([]client.ReadOption, error) {
		at, err := flag.Resolve(ctx, db)
		return []client.ReadOption{client.AtTimestamp(at)}, err
	}
}
