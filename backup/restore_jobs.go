package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/share"
)

// RestoredJob describes a trigger, a schedule or a window job that was restored. It is paused, unless Resumed is set.
type RestoredJob struct {
	ID       string         `json:"id"`
	From     string         `json:"from"` // its id in the backup
	Owner    string         `json:"owner,omitempty"`
	Kind     client.JobKind `json:"kind"`
	Keyspace string         `json:"keyspace"`
	Notes    []string       `json:"notes,omitempty"` // what to know before resuming it
	// Continues says that a plain client.Job.Resume continues exactly where the job was. Backlog is the number of changes that it
	// had not handled.
	Continues bool  `json:"continues"`
	Backlog   int64 `json:"backlog,omitempty"`
	Resumed   bool  `json:"resumed,omitempty"` // because of RestoreOptions.ResumeJobs, or as a trigger of an app's copy
}

// skipped is why a job does not fit into this restore. It is reported, and the restore succeeds.
type skipped string

func (s skipped) Error() string { return string(s) }

// ErrJobsNeedChoice says that a restore was refused, because its options don't say what becomes of the backup's jobs.
var ErrJobsNeedChoice = errors.New("choose what becomes of the backup's jobs: --resume-jobs (RestoreOptions.ResumeJobs) " +
	"to take over from the original, --pause-jobs (PauseJobs) for a drill, or --no-jobs (NoJobs)")

// checkJobChoice requires a choice, because neither is safe as a default: a drill must not run production's schedules, and
// a cluster that replaces a lost one must. The copy of an app needs none, because its schedules are always paused.
func (s *restorer) checkJobChoice() error {
	o := s.o
	if o.ResumeJobs || o.PauseJobs || o.NoJobs {
		return nil
	}
	for _, j := range s.manifest.jobs().Definitions {
		ofCopy := cmp.Or(o.As[j.On.Name], j.On.Name) != j.On.Name && strings.Contains(j.Function, ":")
		if !ofCopy && (s.wanted(j.On.Name) || s.wanted(j.Into.Name)) {
			return fmt.Errorf("keyspace %s has the %s %s: %w", j.On.Name, j.Kind, j.ID, ErrJobsNeedChoice)
		}
	}
	return nil
}

// restoreJobs creates the jobs of the keyspaces that have got their names. It follows the renames, because until then
// the jobs of the replaced keyspaces have the same ids and must keep running.
func (s *restorer) restoreJobs(ctx context.Context) (failed error) {
	saved := s.manifest.jobs()
	for _, o := range saved.Omitted {
		if o.Keyspace == "" || s.wanted(o.Keyspace) {
			s.done.Omitted = append(s.done.Omitted, o)
		}
	}
	s.noteOtherTriggers(saved.Definitions)
	jobs := slices.DeleteFunc(slices.Clone(saved.Definitions), func(j job) bool { return !s.wanted(j.On.Name) && !s.wanted(j.Into.Name) })
	if len(jobs) == 0 {
		return nil
	}
	cluster, unable := s.prepareJobs(ctx)
	for _, j := range jobs {
		err := unable
		if err == nil {
			err = s.restoreJob(ctx, j, cluster)
		}
		if err == nil {
			continue
		}
		reason := strings.TrimPrefix(err.Error(), "locus: ")
		s.done.Omitted = append(s.done.Omitted, Omission{Kind: string(j.Kind), Name: j.ID, Keyspace: j.On.Name, Reason: reason})
		if failed == nil && !errors.As(err, new(skipped)) {
			failed = fmt.Errorf("the records are restored, but %s %s is not: %w", j.Kind, j.ID, err)
		}
	}
	return failed
}

func (s *restorer) prepareJobs(ctx context.Context) (catalog, error) {
	switch {
	case s.o.NoJobs:
		return catalog{}, skipped("--no-jobs (RestoreOptions.NoJobs) was given")
	case s.version < jobsAndMerges:
		return catalog{}, skipped(fmt.Sprintf("restoring jobs needs cluster version %d: see locus upgrade", jobsAndMerges))
	}
	return readCatalog(ctx, s.db)
}

// maxJobID is the length of the longest id of a job.
const maxJobID = 100

func (s *restorer) restoreJob(ctx context.Context, j job, cluster catalog) error {
	on, err := s.counterpart(j.On, j.Into, cluster)
	var into keyspace
	if err == nil && j.Kind == client.JobWindow {
		into, err = s.counterpart(j.Into, j.On, cluster)
	}
	t := s.targetOf(j.On)
	if t != nil && t.code != nil && strings.Contains(j.Function, ":") {
		j.Module = t.code.Hash // the job may have been listed after a later deploy
	}
	from, copied := j.ID, t.isAppCopy() && j.Function != ""
	if err == nil && copied {
		if j.ID, j.Function = cmp.Or(t.inCopy(j.ID), j.ID), t.inCopy(j.Function); j.Function == "" {
			err = skipped("its function is not part of the app, and might act on the original")
		}
	}
	if err != nil {
		return err
	}
	d := client.JobDefinition{Owner: j.Owner, Keyspace: on.ID, Into: into.ID, Rate: j.Rate, Function: j.Function, Work: j.Work, Names: j.Names}
	done := RestoredJob{From: from, Owner: j.Owner, Kind: j.Kind, Keyspace: on.Name}
	if j.Function != "" {
		f, ok := cluster.functionOf(j)
		if !ok {
			return skipped(fmt.Sprintf("the cluster has no function %q", j.Function))
		}
		if f.Kind == "procedure" && on.Name != j.On.Name && !copied {
			return skipped(fmt.Sprintf("the procedure %q names its keyspaces itself, and would write to %s instead of %s", f.Name, j.On.Name, on.Name))
		}
		d.Version = f.Version
		if f.Hash != j.Module {
			done.Notes = append(done.Notes, fmt.Sprintf("it uses the active version of %s, because the cluster lacks the one that it ran", f.Name))
		}
	}
	if j.Paused {
		done.Notes = append(done.Notes, "it was already paused when the backup was made")
	}
	name := jobName(j.ID)
	qualified := name[:min(len(name), maxJobID-len(on.Name)-1)] + "." + on.Name
	var created *client.Job
	for _, d.ID = range []string{name, qualified} {
		if created, err = s.createJob(ctx, d, cluster); !errors.As(err, new(*client.JobExistsError)) {
			break
		}
	}
	if err != nil {
		return err
	}
	done.ID = created.ID()
	resumable := len(done.Notes) == 0 // it was running, with the same code
	err = s.continueJob(ctx, j, d, created, &done)
	if resumable && err == nil && (copied && j.Kind == client.JobTrigger || !copied && done.Continues && s.o.ResumeJobs) {
		s.resumable = append(s.resumable, len(s.done.Jobs))
	}
	s.done.Jobs = append(s.done.Jobs, done)
	return err
}

// createJob creates a job, in place of one with its name and owner that can never run again.
func (s *restorer) createJob(ctx context.Context, d client.JobDefinition, cluster catalog) (*client.Job, error) {
	competes := func(id, owner string) bool {
		return jobName(id) == d.ID && (owner == d.Owner || !share.IsUser(owner) || !share.IsUser(d.Owner))
	}
	if at := slices.IndexFunc(cluster.jobs, func(other client.JobDefinition) bool { return competes(other.ID, other.Owner) }); at >= 0 {
		other := cluster.jobs[at]
		switch {
		case other.Keyspace == d.Keyspace && other.Into == d.Into:
			return nil, skipped("the keyspace already has a job with this id")
		case !restorable(other.Kind) || !cluster.orphaned(other),
			slices.ContainsFunc(s.done.Jobs, func(r RestoredJob) bool { return competes(r.ID, r.Owner) }):
			return nil, &client.JobExistsError{ID: d.ID}
		}
		// The cancellation is refused if the job has just failed by itself.
		if err := s.db.Job(other.ID).Cancel(ctx); err != nil && !errors.As(err, new(*client.InvalidArgumentError)) {
			return nil, err
		}
	}
	return s.db.RestoreJob(ctx, d)
}

// counterpart returns the keyspace of the cluster that takes the place of k in a job whose second keyspace, if any, is other.
// One that is not restored is found by its name, unless other is a renamed copy: a trial must not be connected to live data.
func (s *restorer) counterpart(k, other keyspace, cluster catalog) (keyspace, error) {
	name := k.Name
	if t := s.targetOf(k); t != nil {
		k, name = t.keyspace, t.name
		if !slices.Contains(s.done.Keyspaces, t.result) {
			return k, skipped(fmt.Sprintf("keyspace %s could not be renamed", name))
		}
	} else if t := s.targetOf(other); t != nil && t.name != t.Name {
		return k, skipped(fmt.Sprintf("keyspace %s is restored under another name, and without %s", t.Name, k.Name))
	}
	for _, found := range cluster.keyspaces {
		if found.Name == name && found.Hashed == k.Hashed && found.layout().Group == k.layout().Group {
			return found, nil
		}
	}
	return k, skipped(fmt.Sprintf("the cluster has no keyspace %s with the same partitioning and groups", name))
}

// targetOf returns nil if a keyspace is not restored.
func (s *restorer) targetOf(k keyspace) *target {
	for _, t := range s.targets {
		if t.ID == k.ID {
			return t
		}
	}
	return nil
}

// functionOf returns the version of a function that has the module that a job ran, or else the active one.
func (c catalog) functionOf(j job) (found client.FunctionInfo, ok bool) {
	for _, f := range c.functions {
		switch {
		case f.Name != j.Function:
		case f.Hash == j.Module:
			return f, true
		case f.Active:
			found, ok = f, true
		}
	}
	return found, ok
}
