// Package rewind puts a span of a keyspace back to an earlier time, while applications go on using it.
//
// Plan shows what would change, and Apply changes it. Both compare the old records, from the cluster's history or from a
// backup repository, with a snapshot of the present. Their memory does not grow with the span. Apply writes the differences in
// many small transactions, so watchers and triggers see ordinary writes, and readers can see a part of them.
//
//   - A record that another client writes after the snapshot is left alone.
//   - Records get their old expiry times. One that has expired since counts as absent.
//   - Locks are left alone, because their fencing tokens must not go back (rule O17).
//   - The records of a table are written with the index entries of its present definition, which does not change.
//   - Keys on which a job such as a delete is running are refused.
//   - Queues are refused, because workers may have finished, or be working on, the jobs that would return.
//   - Of an app, only the records of tables and the counters are rewound. If it has triggers, select one table.
package rewind

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/udf/operators"
)

// Options say what to rewind. Keyspace, and one of At and Source, are required.
type Options struct {
	Keyspace string
	// Prefix, or Start and End, select keys as in package client. In a hash-partitioned keyspace they need not be within one
	// group, but then the whole keyspace is read.
	Prefix, Start, End []byte
	// Table selects only the records of one table in Keyspace, such as "box:seats".
	Table string

	// At is the time in the cluster's history to go back to. If the history is too short, the error wraps a
	// *client.TimestampUnavailableError with this timestamp.
	At client.Timestamp
	// Source has the old records instead of the history. At is then ignored.
	Source Source

	// OnlyMissing puts back the records that are absent now, and neither changes nor deletes any other.
	OnlyMissing bool
	// Where is a condition as in queries. It selects the keys that had a record for which it is true.
	Where string
	// Rate is the maximum number of keys that are written in a second. 0: no limit.
	Rate int
	// Declared has the program's *table.Table for each table with an indexed field that only its Go type can decode. Other
	// tables need none.
	Declared []Table

	// Progress, if not nil, is called now and then with the number of keys that have been compared.
	Progress func(compared int64)
	// Note, if not nil, is told why the rewind is waiting for the cluster. It must be safe for concurrent use.
	Note func(string)

	jobWhere string // the condition of the job to undo, which has the types that the job has used
}

// UndoDelete returns the options that put back the records which a job of client.DB.DeleteSpan has selected, unless their keys
// have a record again. These include any that other clients have deleted since the job began.
func UndoDelete(j client.JobStatus) (Options, error) {
	switch {
	case j.Kind != client.JobOnKeys || j.Work != "delete" || j.Version != 0:
		return Options{}, invalid("job %q is not a delete; to go back to its beginning, rewind its keys with --at %s", j.ID, j.Timestamp)
	case j.Restricted:
		return Options{}, &client.DeniedError{Reason: fmt.Sprintf("the user may not read the keys of job %q", j.ID)}
	case j.Ended.IsZero():
		return Options{}, invalid(`job %q has not ended, and would delete more: run "locus job cancel %[1]s" first`, j.ID)
	}
	return Options{Keyspace: j.Keyspace, Start: j.Start, End: j.End, Where: j.Where, jobWhere: j.Where, At: j.Timestamp, OnlyMissing: true}, nil
}

// Table is a *table.Table of any record type.
type Table = tables.Embedder

// Plan reports what Apply would do now, and writes nothing. It does not foresee conflicts in unique indexes.
func Plan(ctx context.Context, db *client.DB, o Options) (Report, error) {
	return with(ctx, db, o, func(r *run) error {
		return r.compare(ctx, func(c *change) error {
			r.count(c)
			return nil
		})
	})
}

// Apply rewinds the selected records. It waits for up to ten minutes at a time while the cluster is overloaded or
// unavailable. If it has finished, but has refused some records, the error wraps ErrIncomplete.
//
// After any error the report has the writes that are known to be made, and Apply can be called again. Each call takes its
// own snapshot, so without OnlyMissing it also undoes what others have written during an earlier call.
func Apply(ctx context.Context, db *client.DB, o Options) (_ Report, err error) {
	defer rawclient.Of(db).Audit(ctx, "rewind", o.Table, o.Keyspace)(&err)
	report, err := with(ctx, db, o, func(r *run) error {
		if err := r.checkJobs(ctx); err != nil {
			return err
		}
		return r.apply(ctx, maxWaiting)
	})
	if err == nil && report.Refused > 0 {
		err = fmt.Errorf("%w: %d of the records could not be rewound", ErrIncomplete, report.Refused)
	}
	return report, err
}

// ErrIncomplete means that Apply has rewound all records except those that Report.Refused counts.
var ErrIncomplete = errors.New("rewind: incomplete")

// run is one call of Plan or Apply.
type run struct {
	Options
	db        *client.DB
	keyspace  client.KeyspaceInfo
	layout    keys.Layout
	span      keys.Span         // of the user's keys
	where     *operators.Filter // nil: there is no condition
	then, now Source
	nowAt     client.Timestamp
	owners    owners
	ledger
}

// with checks the options, takes the snapshots, and calls f.
func with(ctx context.Context, db *client.DB, o Options, f func(*run) error) (Report, error) {
	if err := o.validate(); err != nil {
		return Report{}, err
	}
	r := &run{Options: o, db: db, then: o.Source, span: keys.Span{Start: o.Start}}
	if len(o.Prefix) > 0 {
		r.span = keys.PrefixSpan(o.Prefix)
	} else if len(o.End) > 0 {
		r.span.End = o.End
	}
	if err := r.findKeyspace(ctx); err != nil {
		return Report{}, err
	}
	if o.Source == nil {
		if o.At > r.nowAt {
			return Report{}, invalid("the time %s is in the future", o.At.Time().UTC().Format(time.RFC3339Nano))
		}
		r.then = history{db, o.At}
		defer hold(ctx, db, o.At)()
	}
	r.now = history{db, r.nowAt}
	defer hold(ctx, db, r.nowAt)()
	err := r.findTables(ctx)
	if err == nil && r.owners.ofTables && partitioned(r.keyspace) {
		err = cmp.Or(r.checkLayouts(ctx), r.checkTriggers(ctx), r.checkMigrations(ctx))
	}
	if err == nil && o.Where != "" {
		r.where, err = r.filter(ctx)
	}
	if err == nil {
		err = f(r)
	}
	return r.report, err
}

func (o Options) validate() error {
	switch keyspace, _, _ := strings.Cut(o.Table, ":"); {
	case o.At == 0 && o.Source == nil:
		return invalid("a rewind needs At or Source")
	case len(o.Prefix) > 0 && len(o.Start)+len(o.End) > 0:
		return invalid("Prefix cannot be combined with Start or End")
	case len(o.End) > 0 && bytes.Compare(o.Start, o.End) >= 0:
		return invalid("Start %q is not before End %q", o.Start, o.End)
	case o.Table != "" && keyspace != o.Keyspace:
		return invalid("the table %q is not in keyspace %q", o.Table, o.Keyspace)
	case o.Rate < 0:
		return invalid("the rate %d is negative", o.Rate)
	}
	return nil
}

// findKeyspace checks that both sides have the keyspace, with its keys in the same order, and chooses the present timestamp.
func (r *run) findKeyspace(ctx context.Context) (err error) {
	ks := r.db.Keyspace(r.Keyspace)
	if r.keyspace, err = ks.Info(ctx); errors.As(err, new(*client.KeyspaceNotFoundError)) {
		return fmt.Errorf("%w; %s", err, tableclient.IfDropped(r.Keyspace))
	} else if err != nil {
		return err
	}
	now := r.keyspace
	r.layout = keys.Layout{Partition: keys.Partition(now.Partition), Group: keys.GroupRule(now.Group)}
	if r.Source != nil {
		switch then, found := r.Source.Keyspace(r.Keyspace); {
		case !found:
			return invalid("the backup has no keyspace %q at that time", r.Keyspace)
		case then.Partition != now.Partition || now.Partition == client.PartitionHash && then.Group != now.Group:
			return invalid(`keyspace %q was partitioned differently at that time; use "locus restore REPO --at TIME -k %[1]s --replace"`, r.Keyspace)
		}
	}
	r.nowAt, err = ks.Fresh(ctx, ks.RangeSpan(r.part(r.span)))
	return err
}

func invalid(format string, args ...any) error {
	return &client.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}
