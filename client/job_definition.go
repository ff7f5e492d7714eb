package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// JobDefinition is a job without its progress, as a backup saves it.
type JobDefinition struct {
	ID       string
	Owner    string // as in JobStatus
	Kind     JobKind
	Keyspace uint32 // the KeyspaceInfo.ID of its keys
	Into     uint32 // that of a window job's results; otherwise 0
	Function string // empty: it calls none
	Version  uint32 // of the function; 0: native
	Rate     uint64
	Paused   bool
	Work     []byte // the rest, in an opaque form that later releases can read

	// A backup needs these to let the job continue.
	Names    string // how the cluster's records refer to the job, and then to those that it was restored from; one in each line
	Created  Timestamp
	Complete Timestamp // from when a restored job has all its state; 0: it has none from a backup
	Expiries bool      // it is a trigger that gets expiry events
}

// JobDefinitions returns the definitions of the jobs that have not ended, by id.
func (db *DB) JobDefinitions(ctx context.Context) ([]JobDefinition, error) {
	list, err := db.listJobs(ctx, JobFilter{Unfinished: true})
	if errors.As(err, new(*InvalidArgumentError)) {
		return nil, nil // the cluster's version has no jobs
	} else if err != nil {
		return nil, err
	}
	var all []JobDefinition
	for _, j := range list {
		s := jobStatus(j)
		work, err := proto.Marshal(j.Work)
		if err != nil {
			return nil, err
		}
		on, _ := keys.KeyspaceOf(j.Work.GetSpan().GetStart())
		all = append(all, JobDefinition{
			ID: j.Id, Owner: j.Owner, Kind: s.Kind, Keyspace: uint32(on), Into: j.Work.GetOptions().GetWindow().GetInto(),
			Function: api.JobFunction(j.Work), Version: j.Version, Rate: j.Rate, Paused: s.State == JobPaused, Work: work,
			Created: Timestamp(j.Created), Complete: Timestamp(j.Complete), Expiries: j.Work.GetOptions().GetTrigger().GetExpiries(),
			Names: strings.Join(append([]string{j.Name}, j.FormerNames...), "\n"),
		})
	}
	return all, nil
}

// RestoreJob creates a paused trigger, schedule or window job from a definition of this or another cluster. The caller sets
// ID, Keyspace, Into, Function and Version to their values in this cluster. The keyspace must have the partitioning and the groups of
// the original one. Owner counts only if the caller administers the cluster; other users own what they restore.
//
// The first Job.Resume of a trigger or a window job needs FromNow or FromExisting. Errors are as for CreateTrigger, but the
// cluster must be at version 9. Package backup also restores the job's progress.
func (db *DB) RestoreJob(ctx context.Context, d JobDefinition) (*Job, error) {
	w := new(locuspb.JobWork)
	if proto.Unmarshal(d.Work, w) != nil || !moveSpan(w.Span, ids.KeyspaceID(d.Keyspace)) {
		return nil, &InvalidArgumentError{Reason: "the definition of the job is damaged"}
	}
	if window := w.Options.GetWindow(); window != nil {
		window.Into = d.Into
	}
	if w.Options != nil && d.Function != "" {
		w.Options.Function = d.Function
	}
	if w.Version != 0 { // otherwise it stays 0, so that a program that creates the job at each start finds its own definition
		w.Version = d.Version
	}
	ctx, cancel := db.limited(ctx)
	defer cancel()
	req := &locuspb.CreateJobRequest{
		Id: d.ID, Restored: w, RestoredVersion: d.Version, RestoredOwner: d.Owner, Rate: d.Rate, Clock: uint64(db.Token()),
		RestoredNames: strings.FieldsFunc(d.Names, func(c rune) bool { return c == '\n' }),
	}
	resp, err := callNew(ctx, db, "jobs", rpc(service.CreateJob, req))
	job := db.Job(cmp.Or(resp.GetJob().GetId(), d.ID))
	job.name = resp.GetJob().GetName()
	return job, ambiguousIfEnded(ctx, true, public(err, nil))
}

// moveSpan changes a span to the same keys of another keyspace. It returns false if the span is not inside one keyspace.
func moveSpan(s *locuspb.Span, to ids.KeyspaceID) bool {
	id, ok := keys.KeyspaceOf(s.GetStart())
	from, into := keys.KeyspaceSpan(id), keys.KeyspaceSpan(to)
	switch {
	case !ok:
		return false
	case bytes.Equal(s.End, from.End):
		s.End = into.End
	case bytes.HasPrefix(s.End, from.Start):
		s.End = slices.Concat(into.Start, s.End[len(from.Start):])
	default:
		return false
	}
	s.Start = slices.Concat(into.Start, s.Start[len(from.Start):])
	return true
}
