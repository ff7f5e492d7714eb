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
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
)

// TableCommand returns "locus table import".
func TableCommand(env *cli.Env) *cobra.Command {
	var o importOptions
	c := &cobra.Command{
		Use: "import TABLE FILE...", Short: "Load files of records into a table",
		Long: `Load files in the formats of "locus import"; "-" reads standard input. The table derives the keys and index entries.
Their fields are converted to the table's types where that loses nothing; a time without a zone counts as UTC.
A record that the table refuses is reported and left out, and the exit status is 1. So is one that differs from the
stored record with its primary key, unless --replace is given. An equal record keeps its expiry.
Records are written in many transactions: after a failure, repeat the command to write the rest.
In an app's table, a name that differs only in case from that of a key, indexed or required field is stored as declared.`,
		Example: "  locus table import box:seats seats.csv\n  locus table scan orders | locus table import archive -",
		Args:    cobra.MinimumNArgs(2),
	}
	o.flags(c)
	acceptDefault(c, "resume")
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
		return func(ctx context.Context, db *client.DB) error { return loadTable(ctx, env, db, t, l) }, nil
	})
	return c
}

// tableImported is the result of an import into a table.
type tableImported struct {
	Records  int64 `json:"records"`
	Replaced int64 `json:"replaced"` // of Records: those whose key existed, perhaps from the same import
	Refused  int64 `json:"refused"`
	Expired  int64 `json:"expired,omitempty"`
	// Unchanged counts those of Records that were stored already, and Differing those of Refused that need --replace.
	Unchanged int64 `json:"unchanged,omitempty"`
	Differing int64 `json:"differing,omitempty"`
}

func loadTable(ctx context.Context, env *cli.Env, db *client.DB, t *tables.Table, l *load) error {
	if env.Getenv("GOGC") == "" { // the loader bounds the live heap, but makes much garbage
		defer debug.SetGCPercent(debug.SetGCPercent(300))
	}
	if l.dump.Format == "" {
		if err := findExported(env, l); err != nil && !errors.Is(err, errNotExported) {
			return err
		}
	}

	var sum tableImported
	var firstReplaced int64
	begun := time.Now()
	w, err := tableclient.NewLoader(ctx, db, t, func(r tableclient.Record, refusal error) {
		if errors.Is(refusal, tableclient.ErrDiffers) {
			sum.Differing++
		}
		if refusal == nil {
			sum.Records++
			if r.Exists && l.options.replace {
				sum.Replaced, firstReplaced = sum.Replaced+1, min(cmp.Or(firstReplaced, r.Number), r.Number)
			} else if r.Exists {
				sum.Unchanged++
			}
		} else {
			sum.Refused++
			if sum.Refused <= listedUnfit {
				l.progress.Note(fmt.Sprintf("%s is left out: %s", l.counts.name(uint64(r.Number)), output.Printable([]byte(refusal.Error()))))
			}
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
	w.Replace = l.options.replace
	declareColumns(&l.reading, w.Spec())
	if err := errors.Join(copyToTable(ctx, env, l, w), w.Close()); err != nil {
		if l.records > 0 { // a note is also printed after a signal
			l.progress.Note("the import is incomplete, and records are not written in the order of the input: repeat all of it")
		}
		return fmt.Errorf("after %s: %w", output.Quantity(sum.Records, "record"), err)
	}
	sum.Refused, sum.Expired = sum.Refused+l.counts.unfit, l.counts.expired
	dropped := ImportedJSON{Expired: sum.Expired, Unchanged: sum.Unchanged, Lost: l.counts.lost}
	for _, line := range slices.Concat(l.columns.Mixed(), dropped.notes(), spellingNotes(w)) {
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
	took := time.Since(begun)
	if env.JSON() {
		err = output.JSON(env.Out, sum)
	} else {
		_, err = fmt.Fprintf(env.Out, "imported %s into %s in %s: %s\n", output.Quantity(sum.Records, "record"), t.Name(), output.Duration(took), output.Rate(sum.Records, took))
	}
	if sum.Refused > 0 {
		err = fmt.Errorf("%s left out; up to %d are listed", output.Quantity(sum.Refused, "record"), listedUnfit)
	}
	if sum.Differing > 0 {
		err = fmt.Errorf("%w; --replace overwrites the %s that the table has with other values", err,
			output.Quantity(sum.Differing, "record"))
	}
	return err
}

// declareColumns tells the reader of a file without types, such as CSV, what a table declares.
func declareColumns(o *importer.Options, spec tables.Spec) {
	for _, f := range spec.TypedFields() {
		if !f.Array && (f.Type == "integer" || f.Type == "float64" || f.Type == "float32") {
			o.Numeric = append(o.Numeric, f.Name)
		}
		if f.Type == "string" {
			o.Strings = append(o.Strings, f.Name)
		}
	}

	for _, c := range spec.Schema {
		if c.Type == "string" && !c.Array && !c.Optional {
			o.Required = append(o.Required, c.Name)
		}
		if c.Type == tables.AnyJSON {
			o.JSON = append(o.JSON, c.Name)
		}
	}
}

// spellingNotes describes the names that records have had in another case than the table declares.
func spellingNotes(w *tableclient.Loader) (notes []string) {
	spellings, corrected := w.Spellings()
	format := "warning: the table declares %[2]q, but the records have %[1]q, which is another field to most programs"
	if corrected {
		format = "%q is stored as %q, which the app declares"
	}
	for declared, written := range spellings {
		notes = append(notes, fmt.Sprintf(format, written, declared))
	}
	slices.Sort(notes)

	// Locus does not know the names that only an app's types have.
	if corrected && notes != nil && w.Spec().Schema == nil {
		notes = append(notes, "warning: other fields keep their spelling, which must be that of the app's code")
	}
	return notes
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
			// A definition sorts before the records of its partition, so none of those has been written.
			if l.exported && tables.IsDefinition(r.key, r.value) {
				return errors.New(`the file has the records of all tables in a keyspace; make it with "locus export --table"`)
			}

			var ttl time.Duration
			alive := true
			if !r.expires.IsZero() {
				if ttl, alive = l.clock.Left(r.expires); !alive {
					l.counts.hasExpired()
					continue
				}
			}
			l.records++
			if !w.Add(tableclient.Record{Number: l.records, JSON: r.value, TTL: ttl}) {
				return nil
			}
		}
	}
}
