package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
)

// ActivityKind says what an Activity is.
type ActivityKind string

// The kinds of activities.
const (
	ActivityQuery        ActivityKind = api.ActivityQuery // also a run of a range function
	ActivityCall         ActivityKind = api.ActivityCall  // of a function or a procedure
	ActivityWatch        ActivityKind = api.ActivityWatch
	ActivitySubscription ActivityKind = api.ActivitySubscription // an owner's totals count it as a watch
	ActivityHold         ActivityKind = api.ActivityHold
	ActivityJob          ActivityKind = "job"
	ActivityConnection   ActivityKind = api.ActivityConnection
)

var activityKinds = []ActivityKind{ActivityQuery, ActivityCall, ActivityWatch, ActivitySubscription, ActivityHold, ActivityJob, ActivityConnection}

// MaxActivities is the highest ActivityFilter.Limit.
const MaxActivities = api.MaxActivities

// Activity is something that a client has begun and that lasts. Its texts are chosen by users, and may contain control
// characters.
type Activity struct {
	ID   string       `json:"id"`
	Kind ActivityKind `json:"kind"`
	// Owner is a user or, without permissions, "@" and the name of the client's certificate or host. Empty: not known.
	Owner   string    `json:"owner"`
	Started time.Time `json:"started"`
	Store   StoreID   `json:"store,omitempty"`   // the node that serves a connection, a query or a call
	Address string    `json:"address,omitempty"` // of the client, unless a frontend has passed the request on
	// What is the protocol of a connection, the function of a query or a call, the purpose of a hold, or the work of a job.
	What     string `json:"what,omitempty"`
	Keyspace string `json:"keyspace,omitempty"`
	// Detail is the beginning of the key of a call, the argument of a query, the condition of a watch or the name of a
	// hold. Only its owner and administrators get it.
	Detail   string `json:"detail,omitempty"`
	Requests uint64 `json:"requests,omitempty"` // of a connection
	// Holds is the time of the timestamp that a hold keeps readable, and Until its deadline, if it has one.
	Holds time.Time `json:"holds,omitzero"`
	Until time.Time `json:"until,omitzero"`
}

// ActivityOwner counts the activities of one owner.
type ActivityOwner struct {
	Name              string  `json:"name"`
	Connections       uint64  `json:"connections"`
	RequestsPerSecond float64 `json:"requests_per_second"` // in the last 10 to 20 s
	Queries           uint64  `json:"queries"`
	Calls             uint64  `json:"calls"`
	Watches           uint64  `json:"watches"`
	Holds             uint64  `json:"holds"`
	Jobs              uint64  `json:"jobs"` // that have not ended
}

// ActivityFilter selects activities. The zero value selects the first 1,000.
type ActivityFilter struct {
	Owner string
	Kind  ActivityKind
	Limit int // at most MaxActivities
	// NoJobs leaves out jobs and their counts, so that the report does not depend on the ranges that have their records.
	NoJobs bool
}

// ActivityReport says who uses a cluster, and what is running.
type ActivityReport struct {
	Owners     []ActivityOwner `json:"owners"`     // by name; they count all kinds, whatever the limit is
	Activities []Activity      `json:"activities"` // the oldest first, but jobs and connections last
	Truncated  bool            `json:"truncated"`  // the limit has cut Activities short
	// Missing says in sentences what the report lacks, such as the activities of a node that did not answer.
	Missing []string `json:"missing"`
}

// activityJobsTime bounds the list of jobs in a report, which is most needed when a part of the cluster is unavailable.
const activityJobsTime = 3 * time.Second

// Activities lists the connections, queries, calls, watches, holds and unfinished jobs of the cluster. With permissions, a
// user gets its own, and an administrator or a user who monitors the cluster gets all.
//
// A watch is listed while it asks for changes, and for up to a minute longer. One whose consumer has stopped asks for none.
func (db *DB) Activities(ctx context.Context, f ActivityFilter) (ActivityReport, error) {
	switch {
	case f.Kind != "" && !slices.Contains(activityKinds, f.Kind):
		return ActivityReport{}, &InvalidArgumentError{Reason: fmt.Sprintf("the kind %q is not one of %s", f.Kind, activityKinds)}
	case f.Limit < 0 || f.Limit > MaxActivities:
		return ActivityReport{}, &InvalidArgumentError{Reason: fmt.Sprintf("the limit %d is not between 0 and %d", f.Limit, MaxActivities)}
	}
	f.Limit = cmp.Or(f.Limit, 1000)
	req := &locuspb.ListActivityRequest{Owner: f.Owner, Kind: string(f.Kind), Limit: uint32(f.Limit)}
	m, err := callNew(ctx, db, "lists of activities", rpc(service.ListActivity, req))
	if err != nil {
		return ActivityReport{}, public(err, nil)
	}
	r := ActivityReport{Owners: []ActivityOwner{}, Truncated: m.Truncated, Missing: []string{}}
	r.Activities = lists.Map(m.Activities, activityOf)
	for _, o := range m.Owners {
		r.Owners = append(r.Owners, ActivityOwner{o.Name, o.Connections, o.RequestsPerSecond, o.Queries, o.Calls, o.Watches, o.Holds, 0})
	}
	for _, store := range m.Silent {
		r.Missing = append(r.Missing, fmt.Sprintf("the node of store s%d did not answer, or runs an earlier release", store))
	}
	if !m.HasHolds {
		r.Missing = append(r.Missing, "holds are not listed, because no placement driver has answered")
	}
	if f.NoJobs {
		return r, nil
	}
	if f.Kind != ActivityJob {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, activityJobsTime)
		defer cancel()
	}
	jobs, err := db.ListJobs(ctx, JobFilter{Unfinished: true, Brief: true, Owner: f.Owner})
	if err != nil {
		r.Missing = append(r.Missing, "jobs are not listed: "+strings.TrimPrefix(err.Error(), "locus: "))
	}
	r.addJobs(jobs, f)
	return r, nil
}

func activityOf(m *locuspb.Activity) Activity {
	a := Activity{
		ID: m.Id, Kind: ActivityKind(m.Kind), Owner: m.Owner, Started: time.UnixMilli(time.Now().UnixMilli() - m.AgeMs).UTC(),
		Store: StoreID(m.StoreId), Address: m.Address, What: m.What, Keyspace: m.Keyspace, Detail: m.Detail, Requests: m.Requests,
	}
	if m.Timestamp != 0 {
		a.Holds = Timestamp(m.Timestamp).Time().UTC()
	}
	if m.Deadline != 0 {
		a.Until = Timestamp(m.Deadline).Time().UTC()
	}
	return a
}

// jobPrefix begins the id that a job has as an activity.
const jobPrefix = string(ActivityJob) + "-"

func (r *ActivityReport) addJobs(jobs []JobStatus, f ActivityFilter) {
	var listed []Activity
	slices.SortStableFunc(jobs, func(a, b JobStatus) int { return a.Created.Compare(b.Created) })
	for _, j := range jobs {
		i, found := slices.BinarySearchFunc(r.Owners, j.Owner, func(o ActivityOwner, name string) int { return cmp.Compare(o.Name, name) })
		if !found {
			r.Owners = slices.Insert(r.Owners, i, ActivityOwner{Name: j.Owner})
		}
		r.Owners[i].Jobs++
		if f.Kind == "" || f.Kind == ActivityJob {
			listed = append(listed, Activity{
				ID: jobPrefix + j.ID, Kind: ActivityJob, Owner: j.Owner, Started: j.Created.UTC(), Keyspace: j.Keyspace, What: string(j.Kind) + ": " + j.Work,
			})
		}
	}
	at := slices.IndexFunc(append(r.Activities, Activity{Kind: ActivityConnection}), func(a Activity) bool { return a.Kind == ActivityConnection })
	if r.Activities = slices.Insert(r.Activities, at, listed...); len(r.Activities) > f.Limit {
		r.Activities, r.Truncated = r.Activities[:f.Limit], true
	}
}

// endChunk is how many activities one request ends. The release of each hold is a write, and all must fit into an attempt.
const endChunk = 64

// cancelsAtOnce is how many jobs are canceled at the same time. Each cancellation waits for the job's coordinator.
const cancelsAtOnce = 16

// cancelJobs cancels jobs by the ids that they have as activities, and returns those that it has canceled.
func (db *DB) cancelJobs(ctx context.Context, ids []string) ([]string, error) {
	canceled := make([]string, len(ids))
	err := parallel.Limited(ctx, len(ids), cancelsAtOnce, func(ctx context.Context, i int) error {
		err := db.Job(strings.TrimPrefix(ids[i], jobPrefix)).Cancel(ctx)
		if err == nil {
			canceled[i] = ids[i]
		} else if errors.As(err, new(*JobNotFoundError)) {
			return nil
		}
		return err
	})
	return slices.DeleteFunc(canceled, func(id string) bool { return id == "" }), err
}

// EndedActivities is the result of DB.EndActivities.
type EndedActivities struct {
	// Ended has the ids that were found. The others were over already, belong to another user, or are on a silent node.
	Ended []string `json:"ended"`
	// Silent are the stores whose nodes did not answer. An activity may go on there.
	Silent []StoreID `json:"silent"`
}

// EndActivities ends activities by their ids. With permissions, a user ends its own, and an administrator any. After an
// error, some of them may have been ended.
//
// A query or a watch fails with an *EndedError. So does a call, unless it finishes first; if it may have taken effect, that
// error is the cause of an *AmbiguousError. A hold is released, a job is canceled, and a connection is closed. Nothing keeps
// their owner from beginning others: a client reconnects, and a snapshot's next renewal makes its hold again.
func (db *DB) EndActivities(ctx context.Context, ids ...string) (EndedActivities, error) {
	r, others := EndedActivities{Ended: []string{}, Silent: []StoreID{}}, []string(nil)
	var jobs []string
	for _, id := range ids {
		if strings.HasPrefix(id, jobPrefix) {
			jobs = append(jobs, id)
		} else {
			others = append(others, api.Text(id))
		}
	}
	canceled, err := db.cancelJobs(ctx, jobs)
	r.Ended = append(r.Ended, canceled...)
	if err != nil {
		return r, err
	}
	for chunk := range slices.Chunk(others, endChunk) {
		m, err := callNew(ctx, db, "ending activities", rpc(service.EndActivity, &locuspb.EndActivityRequest{Ids: chunk}))
		if err != nil {
			return r, public(err, nil)
		}
		r.Ended, r.Silent = append(r.Ended, m.Ended...), append(r.Silent, idsOf[StoreID](m.Silent)...)
	}
	slices.Sort(r.Silent)
	r.Silent = slices.Compact(r.Silent)
	return r, nil
}
