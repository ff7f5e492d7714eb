// Package importcmd implements the commands import and export.
package importcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/dump"
	"github.com/locuskv/locus/cmd/locus/internal/files/importer"
	"github.com/locuskv/locus/cmd/locus/internal/files/parquetfile"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/expiry"
)

// ImportCommand returns "locus import".
func ImportCommand(env *cli.Env) *cobra.Command {
	var o importOptions
	c := &cobra.Command{
		Use: "import FILE...", Short: "Load files of records: CSV and similar formats, JSON, Parquet, lines of text",
		Long: `Load files of records; "-" reads standard input. The command detects the format of a file and prints it in one line on
standard error: format, encoding and compression, the separator, the header and the types of its columns. Flags override
what is detected.

Each record becomes one key. Its value is a JSON object of the record's fields. An empty field has no value, and a
column is numeric only if all of its values are plain numbers.
--key says how the key is made: parts joined by '/', each of them
  FIELD     the field's value; a nested field is written as in queries: address.city, tags[0], _id["$oid"]
  FIELD:N   its first N bytes
  seq       how many records before this one have the same parts before it, in 4 digits or more
  seq:N     the same in N digits or more
A name with '/' or ':' in it, or a field called seq, is written in double quotes: --key '"km/h"/date:10'.

A record that differs from an earlier one with the same key, whether that is from this import or was there before, is
reported and left out, and the exit status is 1. With --replace it overwrites the earlier one. Records are written in
batches and not atomically: after a failure some of them exist, and importing again writes the rest.

A directory stands for the Parquet files in it and below it. A directory name such as year=2020 becomes a field of their
records.

Files of "locus export" and "locus scan --output json" need no --key: their records get the keys, values and times of
expiry that they had.

The dump of a database needs --format, but no --key:
  etcd          etcdctl get --prefix '' -w json; keys and values are imported byte for byte
  consul        consul kv export; keys and values are imported byte for byte
  mongoexport   extended JSON; the key is _id
  mongodump     a .bson file; the key is _id
  pg_dump       the plain format; --table chooses a table, and the key is its primary key
A record of a dump that is too large is reported and left out, and the exit status is 1.`,
		Example: "  locus import flights.csv.gz -k flights --key origin/date:10/seq\n" +
			"  locus import orders.jsonl.gz -k orders\n" +
			"  locus import shop.sql -k orders --format pg_dump --table orders\n" +
			"  locus import january.csv february.csv --key day/shop --replace\n" +
			"  zcat people.jsonl.gz | locus import - --key country/id",
		Args: atLeastOneFile,
	}
	o.flags(c)
	o.keyFlags(c.Flags())
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		load, err := newLoad(env, args, o)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context, db *client.DB) error {
			return runLoad(ctx, env, db.Keyspace(env.Keyspace), load)
		}, nil
	})
	return c
}

func atLeastOneFile(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("%s takes files, or - for standard input: locus %s", cmd.CommandPath(), cli.UseLine(cmd))
	}
	return nil
}

// load is one import.
type load struct {
	files    []string
	template importer.Template
	options  importOptions
	reading  importer.Options
	dump     dump.Options // its format is empty unless the files are dumps of a database
	exported bool         // the records have keys of their own
	keyless  bool         // the records are for a table, which derives their keys
	opened   []*examined  // streams that were opened to find that out
	clock    expiry.Clock // set if exported
	records  int64        // records that were given to the writer
	bytes    int64        // bytes of their keys and values
	counts   counts
	columns  importer.Columns // of all files
	progress *progress.Reporter
	// partitions has the fields in the path of each file. It is set when the first Parquet file is opened.
	partitions map[string][]parquetfile.Constant
}

// newLoad validates the command line, before a node is asked.
func newLoad(env *cli.Env, files []string, o importOptions) (*load, error) {
	l, err := newKeylessLoad(env, files, o)
	if err != nil || l.dump.Format != "" && l.dump.Keys != dump.NoKeys {
		return l, err
	}
	if o.key == "" {
		return l, findExported(env, l)
	}
	l.template, err = importer.ParseTemplate(o.key)
	l.counts.template = l.template
	return l, err
}

// newKeylessLoad is the part of newLoad that does not concern keys.
func newKeylessLoad(env *cli.Env, files []string, o importOptions) (*load, error) {
	reading, err := o.reading()
	if err != nil {
		return nil, err
	}
	if files, err = listFiles(files); err != nil {
		return nil, err
	}
	l := &load{files: files, options: o, reading: reading, progress: env.Progress()}
	l.dump, err = o.dumpOptions()
	return l, err
}

// listFiles checks that the files exist, and replaces each directory with the Parquet files in it.
func listFiles(names []string) (files []string, err error) {
	for _, name := range names {
		found := []string{name}
		if name == "-" {
			if slices.Contains(files, name) {
				return nil, errors.New("standard input can be read only once")
			}
		} else if info, err := os.Stat(name); err != nil {
			return nil, err
		} else if info.IsDir() {
			if found, err = parquetfile.Files(name); err != nil {
				return nil, err
			}
		}
		files = append(files, found...)
	}
	return files, nil
}

// answerGrace is how long an interrupted import waits for the answers to the writes that it has sent, so that its count
// includes every record that is in the cluster. It is half of InterruptGrace, which leaves time to print the count.
const answerGrace = cli.InterruptGrace / 2

// runLoad runs the import and prints its result.
func runLoad(ctx context.Context, env *cli.Env, ks *client.Keyspace, l *load) error {
	begun := time.Now()
	empty, err := isEmpty(ctx, ks)
	if err != nil {
		return withCreate(err)
	}
	if info, err := ks.Info(ctx); err == nil && info.Protected { // the nodes would refuse each record
		return &client.InvalidArgumentError{Reason: fmt.Sprintf("keyspace %q belongs to a protected table: use locus table import", info.Name)}
	}
	if l.exported {
		if l.clock, err = askClock(ctx, ks); err != nil {
			return err
		}
	}
	writing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(answerGrace, stop) })()
	var timeout time.Duration // 0: that of a BulkWriter, a minute for each write
	if env.Timeout != cli.DefaultTimeout {
		timeout = env.Timeout
	}
	w := ks.BulkWriter(writing, client.BulkOptions{OwnOnly: empty, Timeout: timeout, Events: &client.BulkEvents{
		Replaced: l.counts.replaced, Refused: l.counts.refused(l.options.replace),
	}})
	err = copyRecords(ctx, env, l, w)
	if last := w.Close(); !errors.Is(err, last) { // otherwise err contains it already
		err = errors.Join(err, last)
	}
	if !l.options.replace && errors.As(err, new(*client.DeniedError)) {
		err = fmt.Errorf("%w; only an import with --replace needs no permission to read", err)
	}
	took := time.Since(begun)
	sum := l.counts.sum(l, w)
	for _, line := range append(l.columns.Mixed(), sum.notes()...) { // also if the import has failed
		l.progress.Note(line)
	}
	if err != nil {
		if ctx.Err() != nil {
			l.progress.Note(fmt.Sprintf("stopped: %s written to %s", output.Quantity(sum.Records, "record"), ks.Name()))
		} else if l.records > 0 {
			err = fmt.Errorf("after %d records: %w", l.records, err)
		}
		return errors.Join(err, sum.refusal())
	}
	sum.Seconds, sum.Rate = took.Seconds(), float64(sum.Records)/took.Seconds()
	if env.JSON() {
		err = output.JSON(env.Out, sum)
	} else {
		_, err = fmt.Fprintf(env.Out, "imported %s (%s) into %s in %s: %s\n",
			output.Quantity(sum.Records, "record"), output.Bytes(sum.Bytes), ks.Name(), output.Duration(took), output.Rate(sum.Records, took))
	}
	return errors.Join(err, sum.refusal())
}

// withCreate adds to an error about a missing keyspace the command that creates it.
func withCreate(err error) error {
	var (
		missing *client.KeyspaceNotFoundError
		invalid *client.InvalidArgumentError // no keyspace can have that name
	)
	if !errors.As(err, &missing) || errors.As(err, &invalid) {
		return err
	}
	return fmt.Errorf("%w; \"locus keyspace create %s\" creates it", err, missing.Name)
}

// isEmpty says whether the keyspace is empty. Then the import can only replace its own records, or ones that others
// write meanwhile. For a user who may not read all of it, it counts as not empty.
func isEmpty(ctx context.Context, ks *client.Keyspace) (bool, error) {
	for _, err := range ks.Scan(ctx, ks.All(), client.Limit(1), client.KeysOnly()) {
		if errors.As(err, new(*client.DeniedError)) {
			return false, nil
		}
		return false, err
	}
	return true, nil
}

// copyRecords writes all records of the files.
func copyRecords(ctx context.Context, env *cli.Env, l *load, w *client.BulkWriter) error {
	in := readFiles(ctx, env, l)
	defer in.stop()
	for {
		records, err := in.next()
		if len(records) == 0 {
			return err
		}
		for _, r := range records {
			if err := l.put(w, r); err != nil {
				return err
			}
		}
	}
}

// put writes a record only if its key is new, and counts.refused decides about a conflict. With --replace, that is
// needed only if the key could also belong to a record with other key parts.
func (l *load) put(w *client.BulkWriter, r keyed) error {
	var opts []client.WriteOption
	if !l.options.replace || r.ambiguous || l.template.Ambiguous(r.key) {
		opts = onlyNew
	}
	if !r.expires.IsZero() {
		left, ok := l.clock.Left(r.expires)
		if !ok {
			l.counts.hasExpired()
			return nil
		}
		opts = append(opts[:len(opts):len(opts)], client.ExpiresAt(r.expires), client.TTL(left))
	}
	if err := w.Put(r.key, r.value, opts...); err != nil {
		if failed := new(client.BulkError); errors.As(err, &failed) && bytes.Equal(failed.Key, r.key) {
			return fmt.Errorf("%s: %w", l.counts.name(uint64(l.records+1)), err)
		}
		return err // possibly of an earlier record, which the error names by its key: records are written in batches
	}
	l.records++
	l.bytes += int64(len(r.key) + len(r.value))
	return nil
}

var onlyNew = []client.WriteOption{client.IfAbsent()}
