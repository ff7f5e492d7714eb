package pending

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Keyspace is a keyspace of the backup. Restore sets its counts.
type Keyspace struct {
	From ids.KeyspaceID // its id in the backup
	// Selected says that its records are restored. To is then its new id, or 0 if its pending work must be left out.
	Selected bool
	To       ids.KeyspaceID
	// Rename is set for the copy of an app. It returns a function's name there, or "" for the calls that Foreign counts instead.
	Rename  func(function string) string
	Foreign int64

	// Tasks counts those that wait or are dead, and Messages those to the keyspace. They were restored if To is set.
	Tasks, Messages int64
	// Unpinned counts the restored tasks whose version of their function was replaced by the active one.
	Unpinned int64
	// Unsent counts the messages from the keyspace to one that is not selected.
	Unsent int64
}

// Restore puts the tasks and the undelivered calls of some keyspaces. hasVersion reports whether a version of a function
// means the same in db as in the backup. REQUIRES: the keyspaces have names for restores, and all has every keyspace
// that existed at the moment.
func Restore(ctx context.Context, db *client.DB, s Source, all []*Keyspace, hasVersion func(function string, version uint32) bool) error {
	w, byID := NewWriter(db), make(map[ids.KeyspaceID]*Keyspace)
	for _, k := range all {
		byID[k.From] = k
	}
	for rec, err := range s.Records(keyrecord.Task, keys.Span{}) {
		if err == nil {
			err = restoreTask(ctx, w, rec, byID[keyspaceOf(rec.Key)], hasVersion)
		}
		if err != nil {
			return err
		}
	}
	for m, err := range Undelivered(s, keys.Span{}) {
		if err == nil && len(m.Parts) == 0 { // parts belong to their window job
			err = restoreMessage(ctx, w, m, byID[keyspaceOf(m.Record.Key)], byID[keyspaceOf(m.Key)])
		}
		if err != nil {
			return err
		}
	}
	return w.Flush(ctx)
}

// restoreTask also restores a task that is done, for the sake of its result. k may be nil.
func restoreTask(ctx context.Context, w *Writer, rec *keyrecord.Record, k *Keyspace, hasVersion func(string, uint32) bool) (err error) {
	if k == nil || !k.Selected {
		return nil
	}
	var task locuspb.Task
	if err := task.UnmarshalVT(rec.Body); err != nil {
		return fmt.Errorf("task %x: %w", rec.ID, err)
	}
	if k.Rename != nil {
		if task.Function, task.Version = k.Rename(task.Function), 0; task.Function == "" {
			k.Foreign++
			return nil
		}
	}
	open := task.State != locuspb.Task_DONE
	if open {
		k.Tasks++
	}
	if k.To == 0 {
		return nil
	}
	if open && task.Version != 0 && !hasVersion(task.Function, task.Version) {
		k.Unpinned, task.Version = k.Unpinned+1, 0
	}
	if rec.Body, err = task.MarshalVT(); err != nil {
		return err
	}
	rec.Key = keys.Rekey(rec.Key, k.To)
	return w.Put(ctx, rec)
}

// restoreMessage keeps the id of a message, which is also its call's id and its place among the messages of its sender.
// from and to may be nil.
func restoreMessage(ctx context.Context, w *Writer, m Message, from, to *Keyspace) (err error) {
	switch {
	case from == nil: // a log ends with the drop of a keyspace, so it may lack the delete of this message
		return nil
	case to == nil || !to.Selected:
		from.Unsent++
		return nil
	case to.Rename != nil:
		if m.Function = to.Rename(m.Function); m.Function == "" {
			to.Foreign++
			return nil
		}
	}
	to.Messages++
	if to.To == 0 {
		return nil
	}
	m.Key = keys.Rekey(m.Key, to.To)
	if from.To != 0 && (from == to || from.Rename == nil) {
		m.Record.Key = keys.Rekey(m.Record.Key, from.To)
	} else { // the restored receiver lacks the effect all the same, so it sends the message to itself
		m.Record.Key = m.Key
	}
	if m.Record.Body, err = m.MarshalVT(); err != nil {
		return err
	}
	return w.Put(ctx, m.Record)
}

// Waits reports whether a span has a task that is not done, or is the sender or the receiver of an undelivered message.
func Waits(s Source, span keys.Span) (bool, error) {
	for rec, err := range s.Records(keyrecord.Task, span) {
		var task locuspb.Task
		if err == nil {
			err = task.UnmarshalVT(rec.Body)
		}
		if err != nil || task.State != locuspb.Task_DONE {
			return true, err
		}
	}
	for m, err := range Undelivered(s, keys.Span{}) {
		if err != nil || span.Contains(m.Record.Key) || span.Contains(m.Key) {
			return true, err
		}
	}
	return false, nil
}
