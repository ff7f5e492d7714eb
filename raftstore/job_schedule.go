package raftstore

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Tick is one step of a schedule, in the range of the key that its function is called on. If a due time has passed, the step's
// entry has a task together with the schedule's new progress. So the function runs once for each due time, whoever leads, and
// once for all that an outage has missed.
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

// Fire takes one step of a schedule. It calls done as Step does. The schedule is next due at the first time after last.
func (s *Store) Fire(id ids.RangeID, t *Tick, done func(last hlc.Timestamp, err error)) {
	submitJobStep(s, id, followShare, func(e jobEval) (hlc.Timestamp, error) { return e.fire(t) }, done)
}

func (e jobEval) fire(t *Tick) (last hlc.Timestamp, err error) {
	if _, err := e.grantedPart(keys.KeySpan(t.Key), t.Deadline); err != nil {
		return 0, err
	}
	// The progress is in the record's body and not in a piece, because it is no frontier of changes.
	runs := keyrecord.Frontier{Done: t.Created}
	rec, err := e.reader().record(keyrecord.Progress, t.Key, t.Job)
	if rec != nil {
		runs, err = keyrecord.DecodeFrontier(rec.Body)
	} else {
		rec = &keyrecord.Record{Kind: keyrecord.Progress, Key: t.Key, ID: t.Job}
	}
	if err != nil {
		return 0, e.fail(err)
	}
	due := t.Next(runs.Done)
	if e.ts < due {
		return runs.Done, nil
	}
	if err := e.r.roomFor(false); err != nil {
		return 0, err
	}
	task, id := proto.CloneOf(t.Task), callIDOf(jobCallID(t.Job, binary.BigEndian.AppendUint64(nil, uint64(due))))
	task.Created, task.Job = uint64(e.ts), t.Job
	e.setRecord(&keyrecord.Record{Kind: keyrecord.Task, Key: t.Key, ID: id[:], Due: e.ts, Revision: 1, Body: storefmt.MustMarshal(task)})
	runs.Done, runs.Visited = e.ts, runs.Visited+1
	rec.Revision, rec.Body = rec.Revision+1, runs.Encode()
	e.setRecord(rec)
	return runs.Done, nil
}

// failedRuns adds the runs of a schedule that have failed so far to its progress, with the error of one of them. It looks at
// maxListedTasks tasks at most.
func failedRuns(v *view, job []byte, span keys.Span, p *Progress) (failed error) {
	seen := 0
	err := v.records(keyrecord.Task, span, func(rec *keyrecord.Record) bool {
		task, err := decodeTask(rec)
		if failed = err; task.GetError() != nil && bytes.Equal(task.Job, job) {
			p.Skipped++
			p.SkippedKeys = []*locuspb.SkippedKey{{Key: rec.Key, Reason: reasonOf(api.FromProto(task.Error))}}
		}
		seen++
		return failed == nil && seen < maxListedTasks
	})
	return cmp.Or(err, failed)
}
