package server

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/message"
	"github.com/locuskv/locus/server/jobs"
	"github.com/locuskv/locus/server/rpc"
)

// jobKeyspace has the records of jobs, <id>/head. Users can neither read nor write it, and no user's keyspace can have
// its name.
const jobKeyspace = "~jobs"

const (
	// jobScan is how often a node looks for changed records of jobs, and noJobScan how often it looks whether the cluster
	// has a keyspace for them. An idle node should wake up seldom.
	jobScan   = 100 * time.Millisecond
	noJobScan = time.Second
	// quickOrder bounds the answer to an order that needs no time of its own.
	quickOrder = 3 * time.Second
	// Jobs that have ended are kept for keepJobs, the last maxEndedJobs of them.
	keepJobs     = 7 * 24 * time.Hour
	maxEndedJobs = 10_000
)

// jobRecords reads and writes the records of jobs.
type jobRecords struct {
	n *Node
}

func (r jobRecords) layout() (keys.Layout, error) {
	ks, ok := r.n.cmap.Keyspace(jobKeyspace)
	if !ok {
		return keys.Layout{}, &api.UnavailableError{Reason: "the keyspace of jobs is not known here yet"}
	}
	return message.Layout(ks), nil
}

// The records of a job. Only a sink has a state.
const (
	jobHead  = "/head"
	jobState = "/state"
)

func (r jobRecords) key(id string) ([]byte, error) {
	l, err := r.layout()
	if err != nil {
		return nil, err
	}
	return l.Encode([]byte(id + jobHead)), nil
}

// Load implements jobs.Cluster.
func (r jobRecords) Load(ctx context.Context, id string) ([]byte, error) {
	key, err := r.key(id)
	if err != nil {
		return nil, err
	}
	resp, err := r.n.system.do(ctx, key, &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}})
	if err != nil || !resp.GetGet().GetFound() {
		return nil, err
	}
	return resp.GetGet().Value, nil
}

func (r jobRecords) job(ctx context.Context, id string) (*locuspb.Job, []byte, error) {
	raw, err := r.Load(ctx, id)
	if err != nil || raw == nil {
		return nil, nil, err
	}
	j := new(locuspb.Job)
	return j, raw, proto.Unmarshal(raw, j)
}

// Replace implements jobs.Cluster. Without an old value the record must not exist; without a new one it is deleted.
func (r jobRecords) Replace(ctx context.Context, id string, old, next []byte) error {
	key, err := r.key(id)
	if err != nil {
		return err
	}
	c := &locuspb.Condition{Key: key, Kind: locuspb.Condition_VALUE, Value: old}
	if old == nil {
		c.Kind = locuspb.Condition_ABSENT
	}
	w := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: key, Value: next, Delete: next == nil}}, Conditions: []*locuspb.Condition{c}}
	if next == nil {
		w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: slices.Concat(key[:len(key)-len(jobHead)], []byte(jobState)), Delete: true})
	}
	_, err = r.n.system.write(ctx, key, w)
	return err
}

// setAside copies the record of a job that has ended to an id that no user can name, because another job is going to take its
// place. There a coordinator removes its progress (rule R13).
func (r jobRecords) setAside(ctx context.Context, j *locuspb.Job, raw []byte) error {
	if j.Forgotten {
		return nil
	}
	err := r.Replace(ctx, api.JobName(j), nil, raw)
	if errors.As(err, new(*api.ConditionError)) {
		return nil // an earlier attempt has done it
	}
	return err
}

// scan reads the records of all jobs in a part of their keyspace.
func (r jobRecords) scan(ctx context.Context, l keys.Layout, span keys.Span) (map[string][]byte, error) {
	records, err := r.n.system.scan(ctx, span)
	if err != nil {
		return nil, err
	}
	out := make(map[string][]byte)
	for _, rec := range records {
		user, err := l.Decode(rec.Key)
		if err != nil {
			return nil, err
		}
		if id, ok := strings.CutSuffix(string(user), jobHead); ok {
			out[id] = rec.Value
		}
	}
	return out, nil
}

// jobCluster is the coordinators' access to the cluster.
type jobCluster struct{ jobRecords }

var _ jobs.Cluster = jobCluster{}

func (c jobCluster) Now() hlc.Timestamp { return c.n.clock.Now() }

func (c jobCluster) Nodes() (out []ids.StoreID) {
	for _, m := range c.n.cmap.Nodes() {
		out = append(out, ids.StoreID(m.StoreId))
	}
	return out
}

func (c jobCluster) Order(ctx context.Context, to ids.StoreID, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	limit := quickOrder
	if o.Kind == locuspb.JobOrder_WORK {
		limit += jobPoll
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if to == c.n.ident.StoreID {
		return c.n.jobs.worker.order(ctx, o)
	}
	conn, err := c.n.peers.connectOn(to, rpc.Functions)
	if err != nil {
		return nil, err
	}
	o = proto.CloneOf(o)
	o.Clock = uint64(c.n.clock.Hint())
	resp, err := locuspb.NewNodeClient(conn).Job(ctx, o)
	if err != nil {
		return nil, asRetryable(ctx, err)
	}
	return resp, c.n.clock.Update(hlc.Timestamp(resp.Clock))
}

// jobHost runs the coordinators of the jobs whose records lie in ranges that this node leads. So after a failure the
// next leaseholder goes on.
type jobHost struct {
	n       *Node
	records jobRecords
	host    *jobs.Host
	worker  *jobWorker
	// read has the records of each range, and how much the range had applied when they were read.
	read map[ids.RangeID]jobRange
	// These are the jobs.Counts of the jobs whose records lie here.
	unfinished, stuck, notReading atomic.Int64
}

type jobRange struct {
	term    ids.Term
	applied ids.Index
	records map[string][]byte
}

func newJobHost(n *Node, s jobStore) *jobHost {
	r := jobRecords{n}
	return &jobHost{
		n: n, records: r, host: jobs.NewHost(jobCluster{r}, n.clock.MaxOffset(), n.log), read: make(map[ids.RangeID]jobRange),
		worker: &jobWorker{
			store: s, clock: n.clock, cmap: n.cmap, functions: n.functions, disk: n.dispatcher.diskAdmission, life: n.background, log: n.log,
			self: n.ident.StoreID, peers: n.peers, retention: s.Retention(), fetchRows: n.pipelines.ReadOutput,
			load: func(ctx context.Context, id string) (*locuspb.Job, error) {
				j, _, err := r.job(ctx, id)
				return j, err
			},
			skipped: func(ctx context.Context, j *locuspb.Job) (uint64, int, error) {
				ctx, cancel := context.WithTimeout(ctx, progressWait)
				defer cancel()
				sum, _, err := n.countJob(ctx, j, n.clock.Now())
				return sum.Skipped, len(n.cmap.Nodes()), err
			},
			layout: func(ctx context.Context, key []byte) (keys.Layout, error) {
				l, _, err := n.dispatcher.layout(ctx, key, true)
				return l, err
			},
		},
	}
}

// run looks for new and changed records until ctx ends. Then it waits for the coordinators and for the steps of jobs.
func (h *jobHost) run(ctx context.Context) {
	timer := time.NewTimer(jobScan)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			h.host.Wait()
			h.worker.wg.Wait()
			return
		case <-timer.C:
			pause := jobScan
			if _, err := h.records.layout(); err != nil {
				pause = noJobScan
			}
			h.look(ctx)
			timer.Reset(pause)
		}
	}
}

func (h *jobHost) look(ctx context.Context) {
	l, err := h.records.layout()
	if err != nil {
		return
	}
	all := keys.KeyspaceSpan(l.ID)
	next, changed := make(map[ids.RangeID]jobRange), false
	for _, p := range h.n.cmap.Tile(all) { // a node may have many other ranges
		if p.Hole() {
			continue
		}
		i, here := h.n.store.Range(p.Route.Descriptor.ID)
		if !here || !i.Leaseholder {
			continue
		}
		known, ok := h.read[i.Descriptor.ID]
		if !ok || known.term != i.Term || known.applied != i.Applied {
			records, err := h.scan(ctx, l, i.Descriptor.Span.Intersect(all))
			if err != nil {
				h.n.log.Debug("reading the records of jobs failed", "range", i.Descriptor.ID, "error", err)
				if !ok {
					continue
				}
				records = known.records
				i.Applied = 0
			}
			known, changed = jobRange{term: i.Term, applied: i.Applied, records: records}, true
		}
		next[i.Descriptor.ID] = known
	}
	if !changed && len(next) == len(h.read) {
		return
	}
	h.read = next
	records := make(map[string][]byte)
	for _, r := range next {
		for id, raw := range r.records {
			records[id] = raw
		}
	}
	counts := h.host.Update(ctx, records)
	h.unfinished.Store(counts.Unfinished)
	h.stuck.Store(counts.Stuck)
	h.notReading.Store(counts.NotReading)
}

// scan reads the records in a span, and deletes those of jobs that ended long ago.
func (h *jobHost) scan(ctx context.Context, l keys.Layout, span keys.Span) (map[string][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, quickOrder)
	defer cancel()
	records, err := h.records.scan(ctx, l, span)
	if err != nil {
		return nil, err
	}
	for _, id := range jobs.Outdated(records, time.Now().Add(-keepJobs), maxEndedJobs/jobBuckets) {
		if err := h.records.Replace(ctx, id, records[id], nil); err != nil {
			return nil, err
		}
		delete(records, id)
	}
	return records, nil
}

// jobBuckets is the number of first ranges of the jobs' keyspace, so that coordinators spread over the nodes.
const jobBuckets = 16

// ensureJobKeyspace creates the jobs' keyspace for the first job. Clusters without jobs don't pay for its ranges.
func (n *Node) ensureJobKeyspace(ctx context.Context) error {
	if exists, err := n.hasJobs(ctx); exists || err != nil {
		return err
	}
	req := &locuspb.CreateKeyspaceRequest{
		Name: jobKeyspace, Partition: uint32(keys.PartitionHash), SplitInto: jobBuckets, Group: &locuspb.GroupRule{Delimiter: '/', Depth: 1},
	}
	_, err := n.createKeyspace(ctx, req)
	if other := (*api.KeyspaceExistsError)(nil); err != nil && !errors.As(err, &other) {
		return err
	}
	return n.refetchKeyspaces(ctx)
}

// hasJobs reports whether the cluster has the jobs' keyspace, and so may have jobs.
func (n *Node) hasJobs(ctx context.Context) (bool, error) {
	if _, ok := n.cmap.Keyspace(jobKeyspace); ok {
		return true, nil
	}
	if err := n.needRecords(); err != nil {
		return false, err
	}
	err := n.refetchKeyspaces(ctx) // another node may have created it just now
	_, ok := n.cmap.Keyspace(jobKeyspace)
	return ok, err
}

// ownKeyspace reports whether a keyspace belongs to the cluster itself.
func (n *Node) ownKeyspace(id ids.KeyspaceID) bool { return n.cmap.Own(id) }

func sameJob(a, b *locuspb.JobWork) bool {
	x, errA := proto.MarshalOptions{Deterministic: true}.Marshal(a)
	y, errB := proto.MarshalOptions{Deterministic: true}.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
