package jobeval

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/backlog"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// maxRestoredBytes bounds the value of a restored record. It exceeds what ranges write themselves, and leaves room in the
// engine for the error of a task's next attempt.
const maxRestoredBytes = keys.MaxValueLen + 48<<10

// maxRestoredKey bounds a global key together with an id, such as the name and the owner of a job.
const maxRestoredKey = keys.MaxKeyLen + 1<<10

// Restore puts the first of some key records, as many as lie in the range. The command's session keeps a duplicate from
// putting a record again that has been consumed since. The limits of rule Q4 do not apply, because nothing makes room in
// a keyspace that is being restored. REQUIRES: CheckRestore has accepted the request.
func (e Eval) Restore(records []*locuspb.Change, answer *locuspb.TaskResponse) error {
	for _, c := range records {
		rec, err := keyrecord.Decode(c.Key, c.Value)
		if err != nil {
			return e.Fail(err)
		}
		if !e.Span.Contains(rec.Key) {
			break
		}
		if e.Span.End != nil && rec.Crosses(e.Span.End) {
			answer.NextKey = e.Span.End
			break
		}
		old, err := e.Record(rec.Kind, rec.Key, rec.ID)
		if err != nil {
			return e.Fail(err)
		}
		if old == nil {
			rec.Stored = 0
			e.SetRecord(rec)
		}
		answer.Restored++
	}
	return nil
}

// CheckRestore refuses a request with a record that would stop the store when it is read.
func CheckRestore(t *locuspb.TaskRequest) error {
	id, _ := keys.KeyspaceOf(t.Key)
	for i, c := range t.Records {
		rec, err := keyrecord.Decode(c.GetKey(), c.GetValue())
		if err == nil {
			err = checkRestored(rec, keys.KeyspaceSpan(id))
		}
		if err != nil {
			return &api.InvalidArgumentError{Reason: fmt.Sprintf("key record %d can't be restored: %v", i, err)}
		}
	}
	return nil
}

func checkRestored(rec *keyrecord.Record, keyspace keys.Span) (err error) {
	switch {
	case !keyspace.Contains(rec.Key):
		return errors.New("it belongs to another keyspace")
	case rec.Stored > maxRestoredBytes || len(rec.Key)+len(rec.ID) > maxRestoredKey:
		return errors.New("its key, its id or its value is too long")
	case rec.Revision == 0:
		return errors.New("it has no revision")
	case len(rec.Pieces) > 0 && rec.Kind != keyrecord.Progress:
		return errors.New("only the progress of a job has pieces")
	}
	switch rec.Kind {
	case keyrecord.Task:
		_, err = DecodeTask(rec)
	case keyrecord.Backlog:
		err = backlog.Check(rec)
	case keyrecord.Window:
		_, err = decodeWindow(rec)
	case keyrecord.Progress:
		err = checkProgress(rec, keyspace)
	case keyrecord.Outbox:
		var m locuspb.Message
		err = m.UnmarshalVT(rec.Body)
		if err == nil && (m.Unlock != nil || len(m.Key) == 0 || len(rec.ID) != keyrecord.MessageIDLen || rec.Revision != 1 || rec.Due == 0) {
			err = errors.New("it is not a message that waits for its delivery")
		}
	default:
		err = fmt.Errorf("its kind is %q", rec.Kind)
	}
	return err
}

// checkProgress refuses progress whose pieces can't be decoded, or do not follow each other from the record's key on.
func checkProgress(rec *keyrecord.Record, keyspace keys.Span) (err error) {
	if len(rec.Pieces) == 0 && !bytes.HasSuffix(rec.ID, skippedID(nil)) { // a schedule's
		_, err = keyrecord.DecodeFrontier(rec.Body)
		return err
	}
	at := rec.Key
	for _, p := range rec.Pieces {
		if !bytes.Equal(p.Span.Start, at) || p.Span.Empty() || !keyspace.ContainsSpan(p.Span) {
			return errors.New("its pieces do not form one span from its key on")
		}
		at = p.Span.End
	}
	return new(progress).join(rec)
}
