package jobstate

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/backlog"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/udf/operators"
)

// expiryMargin exceeds the error of the clock by which a restore leaves out expired records.
const expiryMargin = time.Minute

// replay goes through the versions of a job's keys in key order, and writes those that the job had not handled.
type replay struct {
	*writer
	trigger *locuspb.Trigger  // nil for a window job, which applies its condition itself
	filter  *operators.Filter // of a trigger; nil: none
	piece   frontier.Piece
	// stored returns the next record of the restored keyspace that was about to expire at the job's beginning. nextStored is
	// its last result.
	stored     func() (*locuspb.Change, error, bool)
	nextStored *locuspb.Change

	key []byte // that is being replayed
	// record is the key's record, also if that has expired; nil: there is none. Unless known is set, the base has it.
	record *locuspb.Change
	known  bool
	// existing: the job has yet to get the record that the key had at the frontier.
	existing bool
}

// writeBacklog writes the backlog of a trigger or a window job.
func (w *writer) writeBacklog(ctx context.Context, progress frontier.Frontier) (err error) {
	r := &replay{writer: w, trigger: w.work.Options.Trigger}
	if where := w.work.Options.Where; where != "" && r.trigger != nil {
		if r.filter, err = operators.NewFilter(where); err != nil {
			return err
		}
	}
	stored, stop := iter.Pull2(w.expiring(ctx, progress.Span()))
	defer stop()
	r.stored = stored
	for _, r.piece = range progress {
		if err := errors.Join(w.copyBacklog(ctx, r.piece), r.replayPiece(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// copyBacklog writes what was left of the backlog from an earlier restore.
func (w *writer) copyBacklog(ctx context.Context, piece frontier.Piece) error {
	if !piece.Backlog {
		return nil
	}
	return w.eachRecord(keyrecord.Backlog, piece.Span, func(rec *keyrecord.Record) error {
		if !backlog.Owns([]byte(w.old), rec) {
			return nil
		}
		if backlog.Begins([]byte(w.old), rec) {
			w.changes++
		}
		rec.Key, rec.ID = keys.Rekey(rec.Key, w.On), append([]byte(w.name), rec.ID[len(w.old):]...)
		return w.out.Put(ctx, rec)
	})
}

func (r *replay) replayPiece(ctx context.Context) error {
	from := r.piece.Span.Start
	for c, err := range r.Index.Changes(r.piece.Span) {
		if err == nil && !bytes.Equal(c.Key, r.key) {
			err = r.passUnchanged(ctx, keys.Span{Start: from, End: c.Key})
			r.begin(c.Key)
			from = keys.Next(c.Key)
		}
		if err == nil {
			err = r.apply(ctx, c)
		}
		if err != nil {
			return err
		}
	}
	return r.passUnchanged(ctx, keys.Span{Start: from, End: r.piece.Span.End})
}

// passUnchanged ends the current key, and goes through a span without changes if the job needs anything of its records.
func (r *replay) passUnchanged(ctx context.Context, span keys.Span) error {
	defer r.begin(nil)
	for r.piece.Existing || r.trigger.GetExpiries() {
		if err := r.end(ctx); err != nil {
			return err
		}
		record, err := r.Seek(span.Start)
		if err != nil || record == nil || !span.Contains(record.Key) {
			return err
		}
		r.begin(record.Key)
		span.Start = keys.Next(record.Key)
	}
	return nil
}

func (r *replay) begin(key []byte) {
	r.key = key
	r.record = nil
	r.known = false
	r.existing = r.piece.Existing
}

// current returns the key's record as of the changes that were applied.
func (r *replay) current() (*locuspb.Change, error) {
	if r.known {
		return r.record, nil
	}
	record, err := r.Seek(r.key)
	if !bytes.Equal(record.GetKey(), r.key) {
		return nil, err
	}
	return record, err
}

// apply takes the key's next change.
func (r *replay) apply(ctx context.Context, c *locuspb.Change) (err error) {
	at := hlc.Timestamp(c.Timestamp)
	var before *locuspb.Change
	switch {
	case at <= r.Base && c.Previous != nil: // a full backup has no earlier version, so its timestamp is not known
		before = &locuspb.Change{
			Value:     c.Previous,
			Timestamp: uint64(r.piece.Done),
			Expires:   c.PreviousExpired,
			Job:       c.Job,
		}
		if isExpiry(c) {
			before.Expires = c.Expires
		}
	case at > r.Base && at > r.piece.Done && (r.existing || r.filter != nil || r.trigger.GetPrevious() || r.trigger.GetExpiries()):
		if before, err = r.current(); err != nil {
			return err
		}
		if !isExpiry(c) {
			before = r.unlessRemoved(before)
		}
	}
	switch {
	case string(c.Job) == unremoved:
		r.record, r.known = before, true
		return nil
	case at > r.Base && c.Deleted:
		r.record, r.known = nil, true
	case at > r.Base:
		r.record, r.known = c, true
	}
	if at <= r.piece.Done {
		return nil
	}
	return errors.Join(r.putExisting(ctx, before), r.put(ctx, c, before))
}

// end completes the backlog of the current key, if there is one.
//
// A record that has expired before the job's beginning was left out by the restore, or was removed before the job could see
// that. Its expiry event is a part of the backlog.
func (r *replay) end(ctx context.Context) error {
	if r.key == nil {
		return nil
	}
	last, err := r.current()
	if err != nil {
		return err
	}
	last = r.unlessRemoved(last)
	err = r.putExisting(ctx, last)
	if err != nil || !r.trigger.GetExpiries() || !expired(last, r.Beginning.Add(expiryMargin)) {
		return err
	}
	key := keys.Rekey(r.key, r.On)
	for more := true; more && bytes.Compare(r.nextStored.GetKey(), key) < 0; {
		if r.nextStored, err, more = r.stored(); err != nil {
			return err
		}
	}
	if bytes.Equal(r.nextStored.GetKey(), key) {
		return nil // the job will get the event from its range
	}
	return r.put(ctx, &locuspb.Change{Key: r.key, Deleted: true, Timestamp: uint64(r.Beginning), Expires: last.Expires}, last)
}

// expiring yields the records of the restored keyspace that were about to expire at the job's beginning, in key order.
func (w *writer) expiring(ctx context.Context, old keys.Span) iter.Seq2[*locuspb.Change, error] {
	return func(yield func(*locuspb.Change, error) bool) {
		stopped := errors.New("the caller needs no more records")
		r := feedread.Request{Span: w.moved(old), To: w.Beginning, Patience: w.Patience}
		// The bound is later than the caller's, because restoring a record may round its expiry.
		err := feedread.Expiring(ctx, w.DB, r, w.Beginning.Add(2*expiryMargin), func(c *locuspb.Change) error {
			if !yield(c, nil) {
				return stopped
			}
			return nil
		})
		if err != nil && err != stopped {
			yield(nil, err)
		}
	}
}

func expired(record *locuspb.Change, at hlc.Timestamp) bool {
	return record.GetExpires() != 0 && hlc.Timestamp(record.Expires) <= at
}

func isExpiry(c *locuspb.Change) bool { return c.Deleted && c.Expires != 0 }

// unlessRemoved returns a record, or nil if it had expired before the log had the removals of such records. It was then
// removed before the job began, unless that was within about a second. The log of an app has all removals.
func (r *replay) unlessRemoved(record *locuspb.Change) *locuspb.Change {
	if expired(record, r.Unlogged) && string(record.Job) != unremoved {
		return nil
	}
	return record
}

// exists reports whether a stored record, which may be nil, exists for the job at a timestamp (rule W12).
func (r *replay) exists(record *locuspb.Change, at hlc.Timestamp) bool {
	return record != nil && (r.trigger.GetExpiries() || !expired(record, at))
}

// putExisting writes the record that the key had at the frontier, if the job has yet to get it.
func (r *replay) putExisting(ctx context.Context, record *locuspb.Change) error {
	wanted := r.existing && r.exists(record, r.piece.Done)
	r.existing = false
	if !wanted {
		return nil
	}
	return r.put(ctx, &locuspb.Change{Key: r.key, Value: record.Value, Timestamp: record.Timestamp, Expires: record.Expires}, nil)
}

// put writes a change as the feed would have shown it to the job (rules W8, W12 and Y6). before is the record that it
// has replaced.
func (r *replay) put(ctx context.Context, c, before *locuspb.Change) error {
	seen := &locuspb.Change{Key: keys.Rekey(c.Key, r.On), Deleted: c.Deleted, Timestamp: c.Timestamp, Depth: c.Depth}
	if c.Deleted || r.selects(c.Value) {
		seen.Value, seen.Expires = c.Value, c.Expires
	} else {
		seen.Deleted = true
	}
	expiry, at := isExpiry(c), hlc.Timestamp(c.Timestamp)
	replaces := r.exists(before, at) && r.selects(before.Value)
	switch {
	case !r.trigger.GetRecursive() && slices.Contains(r.Names, string(c.Job)),
		string(c.Job) == appfmt.MoveCause,
		seen.Deleted && r.trigger == nil,
		seen.Deleted && !replaces && (expiry || r.filter != nil),
		expiry && !r.trigger.Expiries:
		return nil
	case replaces && r.trigger.GetPrevious():
		seen.Previous = valueOf(before)
		if !expiry && expired(before, at) {
			seen.PreviousExpired = before.Expires
		}
	}
	r.changes++
	for _, rec := range backlog.Records([]byte(r.name), seen) {
		if err := r.out.Put(ctx, rec); err != nil {
			return err
		}
	}
	return nil
}

// selects applies the trigger's condition to a value of the current key. If that fails, the trigger gets the change, and makes
// a dead task of it.
func (r *replay) selects(value []byte) bool {
	if r.filter == nil {
		return true
	}
	matches, err := r.filter.Match(r.key[r.Layout.HeaderLen():], value)
	return matches || err != nil
}
