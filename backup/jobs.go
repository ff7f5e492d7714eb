package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
)

// Omission names something that a backup does not have, or that a restore has not brought back.
type Omission struct {
	// Kind is "sink", "trigger", "schedule", "window", "job", "backlog", "tasks", "jobs" for all of them, "messages",
	// "function", "versions", "users", "user", "grant", "revocations", "locks", "quota", "audit", "rules" or "atomicity".
	Kind     string `json:"kind"`
	Name     string `json:"name,omitempty"`     // the id of a job, or the name of a function or a user
	Keyspace string `json:"keyspace,omitempty"` // its name in the backup
	Reason   string `json:"reason"`
}

func (o Omission) String() string {
	text := o.Kind
	if o.Name != "" {
		text += " " + o.Name
	}
	if o.Keyspace != "" {
		text += " of keyspace " + o.Keyspace
	}
	return text + ": " + o.Reason
}

// savedJobs is what a manifest says about jobs and tasks.
type savedJobs struct {
	Definitions []job      `json:"definitions,omitempty"`
	Omitted     []Omission `json:"omitted,omitempty"`
}

// job is the definition of a trigger, a schedule or a window job. At least one of its keyspaces is in the backup.
type job struct {
	ID       string         `json:"id"`
	Owner    string         `json:"owner,omitempty"`
	Kind     client.JobKind `json:"kind"`
	On       keyspace       `json:"on"`
	Into     keyspace       `json:"into,omitzero"`
	Function string         `json:"function,omitempty"`
	Module   string         `json:"module,omitempty"` // the hash of the version that it runs, whose number differs between clusters
	Rate     uint64         `json:"rate,omitempty"`
	Paused   bool           `json:"paused,omitempty"`
	Work     []byte         `json:"work"` // client.JobDefinition.Work
	// Created tells a restore whether the job existed at its moment.
	Created client.Timestamp `json:"created,omitempty,string"`
	// Names and Complete are those of client.JobDefinition.
	Names    string           `json:"names,omitempty"`
	Complete client.Timestamp `json:"complete,omitempty,string"`
}

// jobs returns the jobs of a backup, which may have been made without looking at them.
func (m *manifest) jobs() savedJobs {
	if m.Jobs == nil {
		return savedJobs{Omitted: []Omission{{Kind: "jobs", Reason: "the backup was made without any triggers, schedules, windows, sinks and tasks"}}}
	}
	return *m.Jobs
}

// catalog has what a cluster's jobs refer to.
type catalog struct {
	jobs      []client.JobDefinition
	keyspaces map[uint32]keyspace
	functions []client.FunctionInfo
}

// readCatalog lists the jobs first, so a keyspace of theirs that it does not find was dropped.
func readCatalog(ctx context.Context, db *client.DB) (c catalog, err error) {
	if c.jobs, err = db.JobDefinitions(ctx); err != nil {
		return c, err
	}
	_, err = c.readRest(ctx, db)
	return c, err
}

// readRest reads all but the jobs, and returns the list of the keyspaces.
func (c *catalog) readRest(ctx context.Context, db *client.DB) (all []client.KeyspaceInfo, err error) {
	if all, err = db.Keyspaces(ctx); err != nil {
		return nil, err
	}
	c.keyspaces = make(map[uint32]keyspace)
	for _, k := range all {
		c.keyspaces[k.ID] = newKeyspace(db, k)
	}
	c.functions, err = db.Functions(ctx)
	return all, err
}

// orphaned reports whether a keyspace of a job was dropped, so that it can never run again.
func (c catalog) orphaned(d client.JobDefinition) bool {
	_, on := c.keyspaces[d.Keyspace]
	_, into := c.keyspaces[d.Into]
	return !on || d.Into != 0 && !into
}

// jobName returns the name in the id of a job, which may be NAME/OWNER.
func jobName(id string) string {
	name, _, _ := strings.Cut(id, "/")
	return name
}

func restorable(k client.JobKind) bool {
	return k == client.JobTrigger || k == client.JobSchedule || k == client.JobWindow
}

const (
	tasksOmitted   = "waiting and dead tasks are backed up only by an administrator, from cluster version 15"
	backlogOmitted = "the job is so far behind that its changes are not kept, so it cannot continue after a restore of this backup"
)

// jobs saves the definitions of the jobs of the backup's keyspaces, and names what it can't save.
func (c *creator) jobs(ctx context.Context) (*savedJobs, error) {
	cluster, err := readCatalog(ctx, c.db)
	if err != nil {
		return nil, err
	}
	saved := new(savedJobs)
	for _, d := range cluster.jobs {
		if c.plan.byID[d.Keyspace].Name != "" || c.plan.byID[d.Into].Name != "" {
			saved.add(d, cluster)
		}
		if c.pending != nil && slices.Contains(c.pending.Lost, d.ID) {
			saved.Omitted = append(saved.Omitted, Omission{Kind: "backlog", Name: d.ID, Keyspace: c.plan.byID[d.Keyspace].Name, Reason: backlogOmitted})
		}
	}
	if c.pending != nil {
		return saved, nil
	}
	has := make([]bool, len(c.plan.Keyspaces))
	err = parallel.Limited(ctx, len(has), smallAtOnce, func(ctx context.Context, i int) (err error) {
		name := c.plan.Keyspaces[i].Name
		if has[i], err = hasTasks(ctx, c.db.Keyspace(name)); err != nil {
			return fmt.Errorf("keyspace %q: %w", name, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for i, k := range c.plan.Keyspaces {
		if has[i] {
			saved.Omitted = append(saved.Omitted, Omission{Kind: "tasks", Keyspace: k.Name, Reason: tasksOmitted})
		}
	}
	return saved, nil
}

func (s *savedJobs) add(d client.JobDefinition, cluster catalog) {
	on := cluster.keyspaces[d.Keyspace]
	omit := func(kind client.JobKind, reason string) {
		s.Omitted = append(s.Omitted, Omission{Kind: string(kind), Name: d.ID, Keyspace: on.Name, Reason: reason})
	}
	switch {
	case d.Kind == client.JobSink:
		omit(d.Kind, "sinks are not backed up; after a restore it needs --existing to send the restored records")
	case !restorable(d.Kind):
		omit("job", "it had not finished, so the backup may have only a part of its changes")
	case cluster.orphaned(d):
		omit(d.Kind, "one of its keyspaces was dropped")
	default:
		j := job{
			ID: jobName(d.ID), Owner: d.Owner, Kind: d.Kind, On: on, Into: cluster.keyspaces[d.Into], Function: d.Function, Rate: d.Rate,
			Paused: d.Paused, Work: d.Work, Created: d.Created, Names: d.Names, Complete: d.Complete,
		}
		for _, f := range cluster.functions {
			if f.Name == d.Function && f.Version == d.Version {
				j.Module = f.Hash
			}
		}
		s.Definitions = append(s.Definitions, j)
	}
}

// hasTasks reports whether a keyspace has a task that is not done.
func hasTasks(ctx context.Context, ks *client.Keyspace) (bool, error) {
	for t, err := range ks.Tasks(ctx, false) {
		if errors.As(err, new(*client.KeyspaceNotFoundError)) || errors.As(err, new(*client.InvalidArgumentError)) {
			break // it was dropped, or the cluster's version has no tasks
		}
		if err != nil || t.State != client.TaskDone {
			return err == nil, err
		}
	}
	return false, nil
}
