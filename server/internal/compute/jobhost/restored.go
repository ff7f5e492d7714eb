package jobhost

import (
	"cmp"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
)

// maxFormerNames bounds the bytes of a job's former names. Older ones are forgotten.
const maxFormerNames = 2 << 10

// admitRestored checks a request for a job from a backup, and moves its work to the usual field.
func (h *Host) admitRestored(req *locuspb.CreateJobRequest) error {
	w := req.Restored
	if w == nil {
		return nil
	}
	if !api.ReadsChanges(w) && w.Options.GetSchedule() == nil {
		return invalid("only triggers, schedules and window jobs can be restored")
	}
	size := 0
	for i, name := range req.RestoredNames {
		if size += len(name) + 1; size > maxFormerNames {
			req.RestoredNames = req.RestoredNames[:i]
			break
		}
	}
	req.Id, req.Work = jobcatalog.Name(req.Id), w // a backup has the ids of a list
	return h.Gate.Refuse(version.Merges)
}

// wantedVersion returns the version of the function that a new job asks for; 0: the active one.
func wantedVersion(req *locuspb.CreateJobRequest) uint32 {
	return cmp.Or(req.RestoredVersion, req.Work.Version)
}

// pauseRestored pauses a job before its record is first written, so it never gets a job lease. A job that reads changes
// has no position in the restored keyspace, which it reports like any other loss of changes. A schedule has a
// reason too, so that the status and the alerts do not take it for one that a user has paused.
//
// Rule O16: A restored job is created paused.
// The first record of a restored job is already paused. The restore (backup/restore_jobs.go) sends the job's work in a
// field that older nodes do not know, so they reject the request. The first resume of a trigger or a window job must
// choose where it begins, and returns once it has begun in all ranges (rule Y2), unless the job can continue (rule Y8).
//
// Without it: a billing schedule runs on a trial copy between its creation and its pause. Or a trigger that was defined
// with --existing handles every restored order a second time.
//
// Tests: in backup, TestO16JobsAreRestoredPaused, TestJobsOfReplacedAndRenamedKeyspaces.
func pauseRestored(j *locuspb.Job) {
	j.Wanted, j.State = locuspb.JobState_JOB_STATE_PAUSED, locuspb.JobState_JOB_STATE_PAUSED
	if api.ReadsChanges(j.Work) {
		created := hlc.Timestamp(j.Created)
		j.Restored = locuspb.Job_UNDECIDED
		j.Reason = api.ToProto(&api.TimestampUnavailableError{Timestamp: created - 1, Oldest: created, Reason: "the job " + restoredAdvice(j)})
		return
	}
	j.Reason = api.ToProto(&api.UnavailableError{Reason: "the schedule was restored from a backup, and does not run until you resume it"})
}

// completeRestored notes that the ranges have the state of a restored job from a timestamp on.
func (h *Host) completeRestored(j *locuspb.Job, at hlc.Timestamp) error {
	if err := cmp.Or(h.Gate.Refuse(version.Restores), h.Clock.Update(at)); err != nil || j.Complete != 0 {
		return err
	}
	if j.Restored != locuspb.Job_UNDECIDED {
		return invalid("job %q has already begun", j.Id)
	}
	j.Complete = uint64(at)
	j.Reason = api.ToProto(&api.UnavailableError{Reason: "the job was restored from a backup, and continues where it was when you resume it"})
	return nil
}

func restoredAdvice(j *locuspb.Job) string {
	text := "was restored from a backup, and does not see the changes before it is resumed: resume it with --from-now to skip them"
	if canReadExisting(j) {
		text += ", or with --existing to process all records first"
	}
	return text
}

// canReadExisting is false for windows by commit time, which would put all restored records into the window of the restore.
func canReadExisting(j *locuspb.Job) bool {
	w := j.Work.Options.Window
	return w == nil || w.Time != ""
}

// checkFirstResume requires the first resume of a restored job to say where it begins, unless it can continue.
func checkFirstResume(j *locuspb.Job, req *locuspb.ChangeJobRequest) error {
	if !req.Restart && j.Complete == 0 || req.RestartExisting && !canReadExisting(j) {
		return invalid("job %q %s", j.Id, restoredAdvice(j))
	}
	return nil
}

// decideBeginning records the choice of the first resume. It outlasts later ones, because the job may be paused again before
// all of its ranges have begun.
func decideBeginning(j *locuspb.Job) {
	switch {
	case j.Restored != locuspb.Job_UNDECIDED:
	case j.Restart == 0:
		j.Restored = locuspb.Job_CONTINUED
	case j.RestartExisting:
		j.Restored, j.Complete = locuspb.Job_FROM_EXISTING, 0
	default:
		j.Restored, j.Complete = locuspb.Job_FROM_NOW, 0
	}
}
