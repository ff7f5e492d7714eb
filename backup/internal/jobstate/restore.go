package jobstate

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/backup/internal/pending"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Job is a job of a backup, with the places that its state comes from and goes to.
type Job struct {
	// Names, Work and Complete are those of the client.JobDefinition that was saved. There is at least one name.
	Names    []string
	Work     []byte
	Complete hlc.Timestamp
	// Known is the timestamp above which Index has all changes of its span; 0 if Unread.Save has returned its name.
	Known hlc.Timestamp
	// Unlogged is the timestamp up to which Index may lack the removals of expired records; 0 if it has all.
	Unlogged hlc.Timestamp

	Index *changelog.Index
	// Base is the timestamp of the full backup, and At the moment that is restored.
	Base, At hlc.Timestamp
	// Layout is that of the job's keyspace in the backup. Seek returns the first record that the full backup has of it at or
	// above a global key, or nil. Its arguments never fall.
	Layout keys.Layout
	Seek   func(key []byte) (*locuspb.Change, error)

	DB       *client.DB
	On, Into ids.KeyspaceID // the restored keyspaces; only a window job has Into
	// Beginning is above the restored records of On, and below all other writes to it.
	Beginning hlc.Timestamp
	// Patience is how long reads wait for a range that is unavailable.
	Patience time.Duration
}

// Discontinued says why a job can't continue. Nothing of its state was written.
type Discontinued string

func (d Discontinued) Error() string { return string(d) }

// writer writes the state of one job.
type writer struct {
	*Job
	work    *locuspb.JobWork
	old     string // the job's name in the backup
	name    string // that of the restored job
	out     *pending.Writer
	changes int64 // in the backlog
}

// Restore writes the job's state for a job that DB.RestoreJob has just returned, and returns the size of its backlog.
//
// Crash: until the last step the cluster treats the job like one from a backup without state, and discards what was written.
func (j *Job) Restore(ctx context.Context, restored *client.Job) (changes int64, err error) {
	w := &writer{Job: j, work: new(locuspb.JobWork), old: j.Names[0], name: rawclient.Of(j.DB).JobName(restored), out: pending.NewWriter(j.DB)}
	if err := proto.Unmarshal(j.Work, w.work); err != nil {
		return 0, err
	}
	if w.work.Options.GetSchedule() != nil {
		return 0, w.writeLastRun(ctx)
	}
	progress, err := w.progress()
	if err != nil {
		return 0, err
	}
	// The progress comes first. It keeps the history from the beginning on, and tells a cancellation that there is a backlog.
	span := w.moved(progress.Span())
	begun := keyrecord.Frontier{Done: j.Beginning, Next: span.Start, Backlog: true}
	err = w.out.Put(ctx, &keyrecord.Record{
		Kind: keyrecord.Progress, Key: span.Start, ID: []byte(w.name), Revision: 1, Pieces: []keyrecord.Piece{{Span: span, Data: begun.Encode()}},
	})
	if err == nil {
		err = w.out.Flush(ctx)
	}
	if err == nil {
		err = w.writeBacklog(ctx, progress)
	}
	if err == nil && w.work.Options.Window != nil {
		err = w.writeWindows(ctx, progress.Span())
	}
	if err == nil {
		err = w.out.Flush(ctx)
	}
	if err != nil {
		return 0, err
	}
	return w.changes, rawclient.Of(w.DB).CompleteJob(ctx, restored, uint64(w.DB.Token()))
}

// progress returns the frontier of a trigger or a window job, if it can continue from there.
func (w *writer) progress() (f frontier.Frontier, err error) {
	span := api.SpanFromProto(w.work.Span)
	err = w.eachRecord(keyrecord.Progress, span, func(rec *keyrecord.Record) (err error) {
		if string(rec.ID) == w.old {
			f, err = appendPieces(f, rec)
		}
		return err
	})
	covered := span.Start
	for _, p := range f {
		if bytes.Equal(p.Span.Start, covered) {
			covered = p.Span.End
		}
	}
	_, backlog := f.Backlog()
	switch {
	case err != nil:
		return nil, err
	case len(f) == 0 || !bytes.Equal(covered, span.End), backlog && (w.Complete == 0 || w.Complete > w.At):
		return nil, Discontinued("it had not begun in all of its ranges at that time")
	case f.Oldest() < w.Known:
		return nil, Discontinued("the backup lacks changes that it had not handled")
	case w.Beginning <= w.At:
		return nil, Discontinued("the clock of this cluster is behind the time of the backup")
	}
	return f, nil
}

// writeLastRun writes when a schedule has last run, so that it makes up for the times that it has missed since.
func (w *writer) writeLastRun(ctx context.Context) error {
	created, err := strconv.ParseUint(w.old[strings.LastIndexByte(w.old, '@')+1:], 10, 64)
	if err != nil {
		return err
	}
	key, runs := w.work.Span.Start, keyrecord.Frontier{Done: hlc.Timestamp(created)}
	err = w.eachRecord(keyrecord.Progress, keys.KeySpan(key), func(rec *keyrecord.Record) (err error) {
		if string(rec.ID) == w.old {
			runs, err = keyrecord.DecodeFrontier(rec.Body)
		}
		return err
	})
	if err != nil {
		return err
	}
	runs.Visited = 0 // the counts of all restored jobs begin anew
	rec := &keyrecord.Record{Kind: keyrecord.Progress, Key: keys.Rekey(key, w.On), ID: []byte(w.name), Revision: 1, Body: runs.Encode()}
	return errors.Join(w.out.Put(ctx, rec), w.out.Flush(ctx))
}

// writeWindows writes the open windows of a job, and then the parts that were on their way to them from a span.
func (w *writer) writeWindows(ctx context.Context, from keys.Span) error {
	results := keys.KeyspaceSpan(ids.KeyspaceID(w.work.Options.Window.Into))
	err := w.eachRecord(keyrecord.Window, results, func(rec *keyrecord.Record) error {
		if string(rec.ID) != w.old {
			return nil
		}
		var state locuspb.WindowPart
		if err := state.UnmarshalVT(rec.Body); err != nil {
			return err
		}
		state.Job, rec.ID = []byte(w.name), []byte(w.name)
		return w.put(ctx, rec, w.Into, &state)
	})
	if err == nil {
		err = w.out.Flush(ctx) // a part that arrived first would create its window, which would then not be written
	}
	if err != nil {
		return err
	}
	for m, err := range pending.Undelivered(w.Index.Records, from) {
		if err != nil {
			return err
		}
		if len(m.Parts) == 0 || string(m.Parts[0].Job) != w.old {
			continue
		}
		m.Key = keys.Rekey(m.Key, w.Into)
		for _, part := range m.Parts {
			part.Job = []byte(w.name)
			if len(part.Key) > 0 {
				part.Key = keys.Rekey(part.Key, w.Into)
			}
		}
		if err := w.put(ctx, m.Record, w.On, m.Message); err != nil {
			return err
		}
	}
	return nil
}

// put writes a record of the backup to a restored keyspace, with a new body.
func (w *writer) put(ctx context.Context, rec *keyrecord.Record, to ids.KeyspaceID, body proto.Message) (err error) {
	rec.Key = keys.Rekey(rec.Key, to)
	if rec.Body, err = proto.Marshal(body); err != nil {
		return err
	}
	return w.out.Put(ctx, rec)
}

// eachRecord calls f with the key records of one kind that a span had at the restored moment.
func (j *Job) eachRecord(kind keyrecord.Kind, span keys.Span, f func(*keyrecord.Record) error) error {
	for rec, err := range pending.Source(j.Index.Records).Records(kind, span) {
		if err == nil {
			err = f(rec)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// moved returns the same keys in the restored keyspace.
func (j *Job) moved(span keys.Span) keys.Span {
	if bytes.Equal(span.End, j.Layout.All().End) {
		return keys.Span{Start: keys.Rekey(span.Start, j.On), End: keys.KeyspaceSpan(j.On).End}
	}
	return keys.Span{Start: keys.Rekey(span.Start, j.On), End: keys.Rekey(span.End, j.On)}
}
