package appclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/text/cron"
)

// Resume resumes an app's queues, and the triggers and schedules that its code declares, whoever has paused them.
func Resume(ctx context.Context, db *client.DB, app string) (_ Plan, err error) {
	d := &deploy{db: db, name: app, Plan: Plan{Steps: []string{}}}
	if d.App, err = Describe(ctx, db, app); err == nil {
		d.code, err = appdef.Parse(d.Definition)
	}
	if err != nil {
		return Plan{}, err
	}

	// The loops continue after an error, and the first error is returned.
	for _, q := range d.Queues {
		if q.Paused {
			d.Steps = append(d.Steps, "resume queue "+q.Name)
			err = cmp.Or(err, queueclient.SetPaused(ctx, db, app, q.Name, false))
		}
	}

	// Plan the jobs as in a deploy of the recorded module. planJob resumes only held jobs, so all count as held.
	d.hash = d.Hash
	for _, f := range d.code.Functions {
		d.Held = with(d.Held, f.Name)
		err = cmp.Or(err, d.planJob(f))
	}

	for _, s := range slices.Concat(d.steps[:]...) {
		d.Steps = append(d.Steps, s.text)
		err = cmp.Or(err, s.do(ctx))
	}
	return d.Plan, err
}

// manages reports whether a job comes from a declaration in the app's code. Such a job has the name of its function,
// whichever user owns it.
func (d *deploy) manages(j client.JobStatus) bool {
	name, _, _ := strings.Cut(j.ID, "/")
	declarable := j.Kind == client.JobTrigger || j.Kind == client.JobSchedule
	return declarable && name == j.Work && strings.HasPrefix(name, d.name+":")
}

// titleOf names a job in steps and warnings, by its kind and its function.
func titleOf(j client.JobStatus) string { return string(j.Kind) + " " + member(j.Work) }

// kindOf returns the kind of the job that a function declares, or "" if it declares none.
func kindOf(f appdef.Function) client.JobKind {
	if f.Trigger != "" {
		return client.JobTrigger
	}
	if f.Schedule != "" {
		return client.JobSchedule
	}
	return ""
}

// planJob plans the steps that make the trigger or schedule of a function run the module's version. An existing job
// keeps its position.
func (d *deploy) planJob(f appdef.Function) error {
	if kindOf(f) == "" {
		return nil
	}
	if f.Schedule != "" {
		if err := cmp.Or(errorOf(cron.Parse(f.Schedule)), cron.CheckDialect(f.Schedule)); err != nil {
			return fmt.Errorf("schedule: %w", err)
		}
	}

	// j is the existing job, or else describes the one to create.
	ks := d.db.Keyspace(d.name)
	name := appfmt.Name(d.name, f.Name)
	j := client.JobStatus{ID: name, Work: name, Kind: kindOf(f)}
	i := slices.IndexFunc(d.Jobs, func(j client.JobStatus) bool { return d.manages(j) && j.Work == name })
	deployed := i >= 0
	if deployed {
		j = d.Jobs[i]
	}
	job := d.db.Job(j.ID)

	otherTable := deployed && f.Trigger != "" && !strings.HasPrefix(j.Where, d.table(f.Trigger).Condition())
	mayResume := slices.Contains(d.Held, f.Name) && !hasLostChanges(j)
	switch {
	case j.Kind != kindOf(f), otherTable:
		return fmt.Errorf("%s: a deployed %s cannot change its table or kind; give the function a new name",
			kindOf(f), j.Kind)
	case j.State == client.JobPaused && !mayResume:
		d.warnOfPause(j)
		return nil
	case j.Cron != f.Schedule: // the schedule is new, or has other times
		if deployed {
			d.add(switching, fmt.Sprintf("cancel schedule %s at %q", f.Name, j.Cron), job.Cancel)
		}
		d.add(switching, fmt.Sprintf("create schedule %s at %q", f.Name, f.Schedule), func(ctx context.Context) error {
			d.Held = without(d.Held, f.Name)
			schedule := client.Schedule{Cron: f.Schedule, Run: name, Key: ks.Key([]byte(appfmt.Reserved))}
			return errorOf(d.db.CreateSchedule(ctx, name, schedule))
		})
		return nil
	case !deployed: // the trigger is new
		text := "create " + titleOf(j)
		_, exists := d.Tables[f.Trigger]
		switch {
		case exists && !f.Existing:
			text += ", which sees only later changes of " + f.Trigger
		case exists && slices.Contains(d.RemovedTriggers, f.Name):
			return errors.New("existing: a deploy has removed this trigger, so it would handle the rows a second time; " +
				"remove the option, or clear what the trigger has derived and give it a new name")
		}

		// The trigger is created before the activation, so that it misses no write of the new code. It then stays
		// paused until the step below, which follows the activation.
		d.add(altering, text, func(ctx context.Context) (err error) {
			job, err = d.db.CreateTrigger(ctx, name, client.Trigger{
				On: ks.All(), Where: d.table(f.Trigger).Condition(),
				Previous: true, Expiries: true, Existing: f.Existing,
				Run: name, Version: d.versionOf(f).Version,
			})
			if err != nil {
				return err
			}
			return job.Pause(ctx)
		})
	case j.Version == d.versionOf(f).Version && j.State == client.JobRunning && !d.Unfinished:
		return nil // the job is up to date
	}

	// A job changes its version when it is resumed. It is held until then, so that the next deploy resumes it if this
	// one is interrupted.
	d.Held = with(d.Held, f.Name)
	if deployed {
		d.outdated = append(d.outdated, job)
	}
	d.add(switching, "run "+titleOf(j)+" with this code", func(ctx context.Context) error {
		d.pauseOutdated(ctx)
		err := job.Pause(ctx)
		if err == nil {
			err = job.Resume(ctx, client.Version(d.versionOf(f).Version))
		}
		d.Held = without(d.Held, f.Name)
		d.RemovedTriggers = without(d.RemovedTriggers, f.Name)
		if err != nil || j.State != client.JobPaused {
			return err
		}
		return d.catchUp(ctx, job, briefly) // only a running trigger notices that it has lost changes
	})
	return nil
}

// pauseOutdated pauses the outdated jobs together, because each pause takes seconds while a node is down.
func (d *deploy) pauseOutdated(ctx context.Context) {
	var pauses sync.WaitGroup
	for _, job := range d.outdated {
		pauses.Go(func() { _ = job.Pause(ctx) }) // the job's own step repeats this, and reports the error
	}
	pauses.Wait()
	d.outdated = nil
}

// planPause plans a pause of a job if deploys manage it and it is running. It marks the job as paused and held, so that
// planJob plans to resume it if the code declares it.
func (d *deploy) planPause(phase int, j *client.JobStatus) {
	job := d.db.Job(j.ID)
	if d.manages(*j) && j.State == client.JobRunning {
		j.State = client.JobPaused
		d.Held = with(d.Held, member(j.Work))
		d.add(phase, "pause "+titleOf(*j), func(ctx context.Context) error {
			return cmp.Or(d.catchUp(ctx, job, briefly), job.Pause(ctx)) // the job is paused even if catchUp fails
		})
	}
}

// A deploy waits briefly for a trigger that keeps its changes, and without a limit for one that is about to lose them.
const briefly, untilDone time.Duration = 10 * time.Second, math.MaxInt64

// catchUp waits until a trigger has handled the changes made so far, and warns if the job pauses instead. It does not
// wait for a schedule.
func (d *deploy) catchUp(ctx context.Context, job *client.Job, patience time.Duration) error {
	ks := d.db.Keyspace(d.name)
	now, err := ks.Fresh(ctx, ks.All())
	if err != nil {
		return err
	}

	began := time.Now()
	for time.Since(began) < patience {
		j, err := job.Status(ctx) // after an error, j is the zero value, so the error is returned below
		if j.State == client.JobPaused {
			d.warnOfPause(j)
		}
		if j.State != client.JobRunning || j.Kind != client.JobTrigger || j.Frontier >= now {
			return err
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// hasLostChanges reports whether a trigger has stopped because the changes that it needs have been discarded.
func hasLostChanges(j client.JobStatus) bool {
	return errors.As(j.Err, new(*client.TimestampUnavailableError))
}

func (d *deploy) warnOfPause(j client.JobStatus) {
	text := fmt.Sprintf(`%s stays paused until "locus app resume %s"`, titleOf(j), d.name)
	if hasLostChanges(j) {
		text = fmt.Sprintf(`%s is paused, because it has missed changes that are no longer kept; `+
			`run "locus job resume %s" with --existing or --from-now, and deploy again`, titleOf(j), j.ID)
	}
	d.Warnings = append(d.Warnings, text)
}
