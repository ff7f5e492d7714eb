package importcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/dump"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
)

// TableCommand returns "locus table import".
func TableCommand(env *cli.Env) *cobra.Command {
	var o importOptions
	var resume bool
	c := &cobra.Command{
		Use: "import TABLE FILE...", Short: "Load files of records into a table",
		Long: `Load files in the formats of "locus import"; "-" reads standard input. The table derives the keys and index entries.
Their fields are converted to the table's types where that loses nothing; a time without a zone counts as UTC.
A record replaces one with the same primary key. A record that the table refuses is reported and left out, and the exit
status is 1. Records are written in many transactions: after a failure, repeat the command with --resume to write the rest.`,
		Example: "  locus table import box:seats seats.csv\n  locus table scan orders | locus table import archive -",
		Args:    cobra.MinimumNArgs(2),
	}
	o.flags(c.Flags())
	c.Flags().BoolVar(&resume, "resume", false, "count a record as imported if the table has exactly that record, and write it only to set its expiry")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		t, err := tables.Open(args[0])
		if err != nil {
			return nil, err
		}
		l, err := newKeylessLoad(env, args[1:], o)
		if err != nil {
			return nil, err
		}
		l.keyless, l.dump.Keys = true, dump.NoKeys
		if l.dump.Format == "" && !slices.ContainsFunc(l.files, func(name string) bool { return name == "-" || !isRegular(env, name) }) {
			_ = findExported(env, l) // its error says that the files have other records, or comes again when they are read
		}
		return func(ctx context.Context, db *client.DB) error { return loadTable(ctx, env, db, t, l, resume) }, nil
	})
	return c
}

// tableImported is the result of an import into a table.
type tableImported struct {
	Records  int64 `json:"records"`
	Replaced int64 `json:"replaced"` // of Records: those whose key existed, perhaps from the same import
	Refused  int64 `json:"refused"`
	Expired  int64 `json:"expired,omitempty"`
}

func loadTable(ctx context.Context, env *cli.Env, db *client.DB, t *tables.Table, l *load, resume bool) error {
	if env.Getenv("GOGC") == "" { // the loader bounds the live heap, but makes much garbage
		defer debug.SetGCPercent(debug.SetGCPercent(300))
	}
	var sum tableImported
	var firstReplaced int64
	begun, write := time.Now(), (*tables.Table).Put
	if l.options.noReplace {
		write = (*tables.Table).Insert
	}
	w, err := tableclient.NewLoader(ctx, db, t, write, func(r tableclient.Record, refusal error) {
		if refusal == nil {
			if sum.Records++; r.Replaced {
				sum.Replaced, firstReplaced = sum.Replaced+1, min(cmp.Or(firstReplaced, r.Number), r.Number)
			}
		} else if sum.Refused++; sum.Refused <= listedUnfit {
			l.progress.Note(fmt.Sprintf("%s is left out: %s", l.counts.name(uint64(r.Number)), output.Printable([]byte(refusal.Error()))))
		}
	})
	if err == nil && l.exported {
		if l.clock, err = askClock(ctx, db.Keyspace(t.Keyspaces()[0])); err != nil {
			err = errors.Join(err, w.Close())
		}
	}
	if err != nil {
		return err
	}
	w.Resume = resume && (l.options.noReplace || w.Spec().TTL == "") // replacing an equal record changes its expiry
	for _, f := range w.Spec().Fields() {
		if !f.Array && (f.Type == "integer" || f.Type == "float64" || f.Type == "float32") {
			l.reading.Numeric = append(l.reading.Numeric, f.Name)
		}
	}
	if err := errors.Join(copyToTable(ctx, env, l, w), w.Close()); err != nil {
		if l.records > 0 { // a note is also printed after a signal
			l.progress.Note("the import is incomplete, and records are not written in the order of the input: repeat all of it with --resume")
		}
		return fmt.Errorf("after %s: %w", output.Quantity(sum.Records, "record"), err)
	}
	sum.Refused, sum.Expired = sum.Refused+l.counts.unfit, l.counts.expired
	dropped := ImportedJSON{Expired: sum.Expired, Lost: l.counts.lost}
	for _, line := range append(l.columns.Mixed(), dropped.notes()...) {
		l.progress.Note(line)
	}
	if sum.Records > 0 {
		for _, f := range w.Unset() {
			l.progress.Note(fmt.Sprintf("warning: no imported record has a value for the indexed field %q", f.Name))
		}
	}
	if sum.Replaced > 0 {
		l.progress.Note(fmt.Sprintf("%s replaced others with the same key, first %s", output.Quantity(sum.Replaced, "record"), l.counts.name(uint64(firstReplaced))))
	}
	if took := time.Since(begun); env.JSON() {
		err = output.JSON(env.Out, sum)
	} else {
		_, err = fmt.Fprintf(env.Out, "imported %s into %s in %s: %s\n", output.Quantity(sum.Records, "record"), t.Name(), output.Duration(took), output.Rate(sum.Records, took))
	}
	if sum.Refused > 0 {
		return fmt.Errorf("%s left out; up to %d are listed", output.Quantity(sum.Refused, "record"), listedUnfit)
	}
	return err
}

// copyToTable returns nil also if the loader has failed.
func copyToTable(ctx context.Context, env *cli.Env, l *load, w *tableclient.Loader) error {
	in := readFiles(ctx, env, l)
	defer in.stop()
	for {
		records, err := in.next()
		if len(records) == 0 {
			return err
		}
		for _, r := range records {
			var ttl time.Duration
			if alive := true; !r.expires.IsZero() {
				if ttl, alive = l.clock.Left(r.expires); !alive {
					l.counts.hasExpired()
					continue
				}
			}
			if l.records++; !w.Add(tableclient.Record{Number: l.records, JSON: r.value, TTL: ttl}) {
				return nil
			}
		}
	}
}
