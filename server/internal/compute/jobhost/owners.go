package jobhost

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/jobs"
)

// presenting returns a caller whose permissions can be asked about records. They expect jobs as responses have them.
func (h *Host) presenting(by jobcatalog.Caller) jobcatalog.Caller {
	if by.Permissions != nil {
		by.Permissions = presentedPermissions{h, by.Permissions}
	}
	return by
}

type presentedPermissions struct {
	host *Host
	jobcatalog.Permissions
}

func (p presentedPermissions) Sees(j *locuspb.Job) bool {
	return p.Permissions.Sees(p.host.presented(j))
}

func (p presentedPermissions) MayChange(j *locuspb.Job) error {
	return p.Permissions.MayChange(p.host.presented(j))
}

func (h *Host) presented(j *locuspb.Job) *locuspb.Job {
	j = proto.CloneOf(j)
	h.present(j)
	return j
}

// FindJob returns the job that a caller means, for the check of its permissions. The job may be deleted. See find.
func (h *Host) FindJob(ctx context.Context, by jobcatalog.Caller, id string, created uint64) (*locuspb.Job, error) {
	j, _, err := h.find(ctx, by, id, created)
	if err == nil {
		h.present(j)
	}
	return j, err
}

// find returns the job that a caller means by an id, and the value of its record (rule U18). If created is not 0, only
// a job with this timestamp counts. If the caller sees no job with the id, the result may be one that it must be denied.
func (h *Host) find(ctx context.Context, by jobcatalog.Caller, id string, created uint64) (*locuspb.Job, []byte, error) {
	name, notFound := jobcatalog.Name(id), &api.JobNotFoundError{ID: id}
	if exists, err := h.hasJobs(ctx); err != nil {
		return nil, nil, err
	} else if !exists || checkJobID(name) != nil {
		return nil, nil, notFound
	}
	named, values, err := h.Records.named(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	named = slices.DeleteFunc(named, func(j *locuspb.Job) bool {
		return created != 0 && j.Created != created || id != name && id != jobcatalog.LongID(name, j.Owner)
	})
	if len(named) == 0 {
		return nil, nil, notFound
	}
	if len(named) > 1 {
		switch meant := h.presenting(by).Means(named); len(meant) {
		case 0:
		case 1:
			named = meant
		default:
			ids := lists.Map(meant, func(j *locuspb.Job) string { return jobcatalog.LongID(name, j.Owner) })
			return nil, nil, invalid("several users have a job %q: name one of %s", name, strings.Join(ids, ", "))
		}
	}
	return named[0], values[named[0].Id], nil
}

// findToChange is find for a request that writes the record. The caller's permissions were checked before, but the id
// may have come to mean another job since.
func (h *Host) findToChange(ctx context.Context, by jobcatalog.Caller, id string, created uint64) (*locuspb.Job, []byte, error) {
	j, raw, err := h.find(ctx, by, id, created)
	if err == nil {
		err = h.presenting(by).MayChange(j)
	}
	return j, raw, err
}

// pauseDeniedSinks pauses the sinks coordinated here whose owners could not create them (rule U34). No node works on a
// sink, and its process has lost the permission to report.
func (h *Host) pauseDeniedSinks(ctx context.Context) {
	h.survey.Lock()
	running := slices.Collect(maps.Values(h.survey.sinks))
	h.survey.Unlock()

	for _, j := range running {
		denied := h.CheckOwner(ctx, j)
		if !errors.Is(denied, api.ErrPermission) {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, quickOrder)
		_, _ = h.changeSink(ctx, jobcatalog.Caller{}, j.Id, j.Created, func(r *sinkRecords, _ hlc.Timestamp) bool {
			r.want(locuspb.JobState_JOB_STATE_PAUSED, api.ToProto(denied))
			return true
		}) // after an error, the next call tries again
		cancel()
	}
}

// originOf returns the origin of a job's calls. An app confines its calls itself, and its jobs may outlast their owners.
func originOf(j *locuspb.Job) *locuspb.Origin {
	if function := api.JobFunction(j.Work); !functions.InApp(function) {
		return functions.Origin(j.Owner, function)
	}
	return nil
}

// recordedOwner returns what a record says of a caller: nothing, until all nodes respect owners.
func (h *Host) recordedOwner(by jobcatalog.Caller) string {
	if h.Gate.Version() < version.Sharing {
		return ""
	}
	return by.Owner
}

// creator returns the caller in whose name a job is created. An administrator restores the owner that a job had.
func (h *Host) creator(by jobcatalog.Caller, req *locuspb.CreateJobRequest) jobcatalog.Caller {
	if req.Restored != nil && by.Permissions == nil {
		by.Claimant = by.ForBackup()
		by.Owner = req.RestoredOwner
	}
	by.Owner = h.recordedOwner(by)
	return h.presenting(by)
}

// place says where the record of a new job goes.
type place struct {
	id     string
	ended  *locuspb.Job // the job that has the id; nil: none
	values map[string][]byte
	// other is the id that the owner's job would have otherwise. Its record must not change meanwhile (rule U18).
	other string
	// guard requires that no user has created a job with the name meanwhile. It is nil unless the owner is a user.
	guard *locuspb.Condition
}

// guardOf returns place.guard. It must be read before the jobs of the name.
func (h *Host) guardOf(ctx context.Context, name, owner string) (*locuspb.Condition, error) {
	l, err := h.Records.Layout()
	if err != nil || !share.IsUser(owner) {
		return nil, err
	}
	key := l.Encode([]byte(name + nameGuard))
	value, err := h.Records.get(ctx, key)
	return hasValue(key, value), err
}

// placeJob returns the job that a request has created before, or else the place for a new one. It refuses a job whose
// name and definition another user's job has: that one runs as its owner, who can cancel it, and a second one would do the
// work twice. Sinks are the exception, because their processes may deliver to different places.
func (h *Host) placeJob(ctx context.Context, by jobcatalog.Caller, req *locuspb.CreateJobRequest) (*locuspb.Job, place, error) {
	guard, err := h.guardOf(ctx, req.Id, by.Owner)
	if err != nil {
		return nil, place{}, err
	}
	named, values, err := h.Records.named(ctx, req.Id)
	if err != nil {
		return nil, place{}, err
	}
	replaceable := func(j *locuspb.Job) bool {
		return j.Deleted || jobs.Ended(j.State) && api.Standing(j.Work) && api.Standing(req.Work)
	}
	long := jobcatalog.LongID(req.Id, by.Owner)
	p := place{id: req.Id, ended: by.Own(named), values: values, other: long, guard: guard}
	firstIsTaken := values[req.Id] != nil
	if firstIsTaken && !share.IsUser(by.Owner) { // only users have long ids
		p.ended = named[0]
	}
	if old := p.ended; old != nil && !replaceable(old) {
		if sameJob(old.Work, req.Work) {
			return old, p, nil
		}
		if err := h.endOrphanedSink(ctx, old); err != nil {
			return nil, p, err
		}
		return nil, p, &api.JobExistsError{ID: req.Id}
	}
	if i := slices.IndexFunc(named, func(j *locuspb.Job) bool { return !replaceable(j) && !isSink(j) && sameJob(j.Work, req.Work) }); i >= 0 {
		if owner := named[i].Owner; share.IsUser(owner) && share.IsUser(by.Owner) {
			return nil, p, invalid("another user's job %q has the same name and definition: to do its work a second time, choose another name",
				jobcatalog.LongID(req.Id, owner))
		}
		return named[i], p, nil
	}
	if p.ended.GetId() == long || p.ended == nil && firstIsTaken {
		p.id, p.other = long, req.Id
	}
	return nil, p, nil
}

// shownID returns the id under which the caller can ask for a job.
func (h *Host) shownID(ctx context.Context, by jobcatalog.Caller, j *locuspb.Job) (string, error) {
	name := jobcatalog.Name(j.Id)
	if by.Owns(j) || !share.IsUser(j.Owner) && !share.IsUser(by.Owner) {
		return name, nil
	}
	named, _, err := h.Records.named(ctx, name)
	return jobcatalog.ShownID(j, h.presenting(by).Means(named)), err
}
