package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup/internal/jobstate"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/packed"
)

// markBeginnings takes the timestamps from which restored triggers and window jobs read the changes of their keyspaces
// (rule Y8). REQUIRES: all records are written, and nothing else can write to the keyspaces yet.
func (s *restorer) markBeginnings(ctx context.Context) error {
	if s.manifest.Pending == nil || s.o.NoJobs || s.version < uint32(version.Restores) {
		return nil
	}
	return eachBySize(ctx, s.targets, 1, noSize, func(t *target) error {
		if !slices.ContainsFunc(s.manifest.jobs().Definitions, func(j job) bool { return j.On.ID == t.ID && j.Kind != client.JobSchedule }) {
			return nil
		}
		ks := s.db.Keyspace(t.filling)
		info, err := ks.Info(ctx)
		if err != nil {
			return t.named(err)
		}
		if t.beginning, err = ks.Fresh(ctx, ks.All()); err != nil {
			return t.named(err)
		}
		// The read closes the timestamp. Otherwise a range with a slow clock could commit a later write below it (rule W2).
		at := hlc.Timestamp(t.beginning)
		r := feedread.Request{Span: keys.KeyspaceSpan(ids.KeyspaceID(info.ID)), From: at - 1, To: at, Patience: usual.wait}
		return t.named(feedread.Changes(ctx, s.db, r, func(*locuspb.Change) error { return nil }))
	})
}

// continueJob writes the state of a job that was just created from the definition d, or notes in done why it can't.
func (s *restorer) continueJob(ctx context.Context, j job, d client.JobDefinition, created *client.Job, done *RestoredJob) (err error) {
	state := &jobstate.Job{
		Names: strings.Split(j.Names, "\n"), Work: j.Work, Complete: hlc.Timestamp(j.Complete), Index: s.index, Layout: j.On.layout(),
		Base: hlc.Timestamp(s.savedAt(j.On.ID)), Known: hlc.Timestamp(max(s.savedAt(j.On.ID), s.since[j.On.ID])), At: hlc.Timestamp(s.at),
		DB: s.db, On: ids.KeyspaceID(d.Keyspace), Into: ids.KeyspaceID(d.Into), Patience: usual.wait,
	}
	if s.lacksExpiries[j.On.ID] {
		state.Unlogged = hlc.Timestamp(j.Created)
	}
	if s.manifest.Pending != nil && s.saved[j.On.ID] && slices.Contains(s.manifest.Pending.Jobs, state.Names[0]) {
		state.Known = 0
	}
	on := s.targetOf(j.On)
	if on != nil {
		state.Beginning, state.Seek = hlc.Timestamp(on.beginning), s.seeker(ctx, on)
	}
	switch {
	case s.manifest.Pending == nil || j.Names == "":
		err = jobstate.Discontinued("the backup has no pending work")
	case s.version < uint32(version.Restores):
		err = jobstate.Discontinued(fmt.Sprintf("that needs cluster version %d: see locus upgrade", version.Restores))
	case on == nil && j.Kind != client.JobSchedule:
		err = jobstate.Discontinued(fmt.Sprintf("keyspace %s is not restored", j.On.Name))
	case j.Kind == client.JobWindow && s.targetOf(j.Into) == nil:
		err = jobstate.Discontinued(fmt.Sprintf("keyspace %s is not restored, and keeps the results of later puts", j.Into.Name))
	default:
		done.Backlog, err = state.Restore(ctx, created)
	}
	if why, ok := errors.AsType[jobstate.Discontinued](err); ok {
		done.Notes = append(done.Notes, "it can't continue where it was: "+string(why))
		return nil
	}
	partial := len(s.o.Keyspaces)+len(s.o.Exclude)+len(s.o.As)+len(s.manifest.Selected)+len(s.manifest.Excluded) > 0
	if done.Continues = err == nil; done.Continues && partial && j.Kind == client.JobTrigger && !strings.Contains(j.Function, ":") {
		done.Notes = append(done.Notes, "if it writes to a keyspace that was not restored under its own name, that one keeps the effects "+
			"of later changes, and may get those of the backlog twice")
	}
	return err
}

// seeker returns jobstate.Job.Seek for a keyspace. It reads only the files that it is asked about.
func (s *restorer) seeker(ctx context.Context, t *target) func(key []byte) (*locuspb.Change, error) {
	files, layout := t.files(), t.layout()
	next, reader := 0, packed.NewReader(nil) // next is the first file that was not passed
	var current *locuspb.Change
	return func(key []byte) (*locuspb.Change, error) {
		if current != nil && bytes.Compare(current.Key, key) >= 0 {
			return current, nil
		}
		at := key[len(keys.KeyspacePrefix(layout.ID)):]
		if i := sort.Search(len(files), func(i int) bool { return bytes.Compare(files[i].First, at) > 0 }) - 1; i >= next {
			next, reader = i, packed.NewReader(nil)
		}
		for ; ; next++ {
			for reader.Next() {
				if found := layout.Encode(reader.Key()); bytes.Compare(found, key) >= 0 {
					current = &locuspb.Change{Key: found, Value: reader.Value(), Timestamp: uint64(reader.Timestamp()), Expires: uint64(reader.Expires())}
					return current, nil
				}
			}
			if next == len(files) {
				return nil, nil
			}
			batch, err := s.repo.records(ctx, s.place, files[next], layout, nil)
			if err != nil {
				return nil, err
			}
			reader = packed.NewReader(batch)
		}
	}
}

// noteOtherTriggers names the triggers that stay as they are while other keyspaces of the backup are put back.
func (s *restorer) noteOtherTriggers(jobs []job) {
	if !slices.ContainsFunc(s.targets, func(t *target) bool { return t.replaces != 0 && t.name == t.Name }) {
		return
	}
	for _, j := range jobs {
		if j.Kind == client.JobTrigger && !s.wanted(j.On.Name) {
			s.done.Omitted = append(s.done.Omitted, Omission{Kind: string(j.Kind), Name: j.ID, Keyspace: j.On.Name,
				Reason: "its keyspace is not restored: if it writes to one that is, that one lacks the effects of its later calls"})
		}
	}
}

// resumeJobs resumes the jobs that restoreJob has chosen.
func (s *restorer) resumeJobs(ctx context.Context) (failed error) {
	for _, i := range s.resumable {
		j, from := &s.done.Jobs[i], []client.FuncOption(nil)
		if !j.Continues { // the copy of an app is about to get its first writes
			from = append(from, client.FromNow())
		}
		err := s.db.Job(j.ID).Resume(ctx, from...)
		j.Resumed = err == nil
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s %s is restored, but could not be resumed: %w", j.Kind, j.ID, err))
		}
	}
	return failed
}
