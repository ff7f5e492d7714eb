package jobeval

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Tick is one step of a schedule, in the range of the key that its function is called on.
type Tick struct {
	// Job and Deadline are as in Step.
	Job      []byte
	Deadline hlc.Timestamp
	Key      []byte
	// Created is when the schedule began. Next returns its first due time after a timestamp. It runs on the sequencer.
	Created hlc.Timestamp
	Next    func(after hlc.Timestamp) hlc.Timestamp
	Task    *locuspb.Task
}

// Fire evaluates a step of a schedule. The schedule is next due at the first time after last.
//
// Rule Y7: A schedule writes its task and its last run time together.
// A schedule's step runs in the range of its key. If the entry's timestamp has reached the next due time, the entry
// creates a task and stores that timestamp as the schedule's progress. So the function runs once for each due time,
// whichever replica leads, and once for all the times that an outage has missed.
//
// Without it: the old and the new leaseholder both start a run for the same due time. Or a one-day outage is followed
// by 1,440 runs.
//
// Tests: TestY7OneRunForEachDueTime; simulation.
func (e Eval) Fire(t *Tick) (last hlc.Timestamp, err error) {
	if _, err := e.grantedPart(keys.KeySpan(t.Key), t.Deadline); err != nil {
		return 0, err
	}
	// The progress is in the record's body and not in a piece, because it is no frontier of changes.
	runs := keyrecord.Frontier{Done: t.Created}
	rec, err := e.Record(keyrecord.Progress, t.Key, t.Job)
	if rec != nil {
		runs, err = keyrecord.DecodeFrontier(rec.Body)
	} else {
		rec = &keyrecord.Record{Kind: keyrecord.Progress, Key: t.Key, ID: t.Job}
	}
	if err != nil {
		return 0, e.Fail(err)
	}
	due := t.Next(runs.Done)
	if e.TS < due {
		return runs.Done, nil
	}
	if err := e.RoomFor(); err != nil {
		return 0, err
	}
	task, id := proto.CloneOf(t.Task), callID(t.Job, binary.BigEndian.AppendUint64(nil, uint64(due)))
	task.Created, task.Job = uint64(e.TS), t.Job
	e.SetRecord(&keyrecord.Record{Kind: keyrecord.Task, Key: t.Key, ID: id, Due: e.TS, Revision: 1, Body: storefmt.MustMarshal(task)})
	runs.Done, runs.Visited = e.TS, runs.Visited+1
	rec.Revision, rec.Body = rec.Revision+1, runs.Encode()
	e.SetRecord(rec)
	return runs.Done, nil
}

// maxSearchedTasks bounds the tasks in which the status of a schedule looks for failed runs.
const maxSearchedTasks = 1000

// failedRuns adds the runs of a schedule that have failed so far to its progress, with the error of one of them.
func failedRuns(v Reader, job []byte, span keys.Span, p *Progress) (failed error) {
	seen := 0
	err := v.Records(keyrecord.Task, span, func(rec *keyrecord.Record) bool {
		task, err := DecodeTask(rec)
		failed = err
		if task.GetError() != nil && bytes.Equal(task.Job, job) {
			p.Skipped++
			p.SkippedKeys = []*locuspb.SkippedKey{{Key: rec.Key, Reason: reasonOf(api.FromProto(task.Error))}}
		}
		seen++
		return failed == nil && seen < maxSearchedTasks
	})
	return cmp.Or(err, failed)
}
