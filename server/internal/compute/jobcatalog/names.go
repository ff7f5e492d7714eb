package jobcatalog

import (
	"net/url"
	"slices"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
)

// Name returns the name in the id of a job.
func Name(id string) string {
	name, _, _ := strings.Cut(id, "/")
	return name
}

// LongID returns the id that means the job of an owner to everybody. It ends with the slash if the owner is no user.
// The owner is escaped, because '/' and '@' separate the parts of keys and of api.JobName.
func LongID(name, owner string) string {
	if !share.IsUser(owner) {
		owner = ""
	}
	return name + "/" + url.QueryEscape(owner)
}

// Caller is whoever makes a request about jobs. The zero value owns nothing and may do everything.
type Caller struct {
	share.Claimant
	// Permissions is nil for a caller who may do everything.
	Permissions Permissions
}

// Permissions says what a user may do with a job.
type Permissions interface {
	Sees(*locuspb.Job) bool
	MayChange(*locuspb.Job) error
}

// Owns reports whether the caller is a user, and the owner of a job.
func (c Caller) Owns(j *locuspb.Job) bool { return share.IsUser(c.Owner) && j.Owner == c.Owner }

// Sees reports whether the caller may see a job.
func (c Caller) Sees(j *locuspb.Job) bool { return c.Permissions == nil || c.Permissions.Sees(j) }

// MayChange returns an error unless the caller may change or delete a job.
func (c Caller) MayChange(j *locuspb.Job) error {
	if c.Permissions == nil {
		return nil
	}
	return c.Permissions.MayChange(j)
}

// Own returns, of the jobs that have one name, the one that takes up that name for the caller; nil if there is none.
//
// Rule U18: Each user has its own names for jobs.
// The first job with a name has that name as its id, and the jobs of other users have long ids. All lie in one group,
// so the write of a new job can require that its owner has no other. A name means the caller's own job, or else a visible
// one that no user owns, or else the only visible one. A list shows the name only where it means the listed job.
//
// Without it: one team's "nightly" is refused because of another's. Or an administrator reads "nightly" in a list,
// cancels it, and ends the job of another team.
//
// Tests: in internal/suites/permissions, TestU18TeamsHaveTheirOwnJobNames; in server,
// TestU18ConcurrentCreationsOfOneName.
func (c Caller) Own(named []*locuspb.Job) *locuspb.Job {
	i := slices.IndexFunc(named, c.Owns)
	if i < 0 {
		i = slices.IndexFunc(named, func(j *locuspb.Job) bool { return !share.IsUser(j.Owner) && c.Sees(j) })
	}
	if i < 0 {
		return nil
	}
	return named[i]
}

// Means returns, of the jobs that have one name, those that the caller may mean by it.
func (c Caller) Means(named []*locuspb.Job) []*locuspb.Job {
	if own := c.Own(named); own != nil {
		return []*locuspb.Job{own}
	}
	return slices.DeleteFunc(slices.Clone(named), func(j *locuspb.Job) bool { return j.Deleted || !c.Sees(j) })
}

// ShownID returns the id under which a caller gets a job. meant is the result of Caller.Means for its name.
func ShownID(j *locuspb.Job, meant []*locuspb.Job) string {
	if len(meant) == 0 || len(meant) == 1 && meant[0].Id == j.Id {
		return Name(j.Id)
	}
	return LongID(Name(j.Id), j.Owner)
}
