package storesim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/raftstore"
)

// jobs runs one job after another. Each adds 1 to every tally, so in the end each tally must be the
// number of jobs (rules R8, R11 to R13 and J3). It plays the part of coordinators that know little: it sends steps to any
// store that leads a part of the span, some of them twice, late, or with old progress.
//
// Jobs go key by key, by group, or with a filter, in turns. Their function fails on the unfit keys, which they have to skip.
// Every fourth job writes its number into the rows instead (rule H6).
type jobs struct {
	r        *run
	tallies  [][]byte
	unfit    [][]byte
	rows     [][]byte
	added    uint64        // jobs that add to the tallies
	written  uint64        // number of the last job that writes rows
	first    int           // decides the work of the first job
	number   int           // of jobs that have begun
	deadline hlc.Timestamp // of the newest grant
	seen     map[ids.RangeID]raftstore.Progress
	done     []keys.Span // parts that the job has finished
	forgot   []keys.Span // parts in which its progress was removed
	idle     bool        // the last job has ended
	count    *count      // nil: not begun
}

// count adds up what a job has changed, as the ranges' progress tells it as of one timestamp.
type count struct {
	ts      hlc.Timestamp
	rest    keys.Span // that is not counted yet
	changed uint64
	skipped uint64
	listed  [][]byte // of the skipped keys
	failed  bool
}

// addTally is the function of the jobs. It changes tallies only.
const addTally = "tally"

// talliesPerGroup is the number of tallies that begin alike up to the end of tallyMark.
const talliesPerGroup = 3

var (
	tallyMark = []byte("-tally-")
	unfitMark = []byte("-unfit")
	// filtered is the argument of addTally in jobs whose filter selects only tallies and unfit keys.
	filtered = []byte("filtered")
	errUnfit = &api.FunctionError{Function: addTally, Message: "the key is unfit"}
	jobSpan  = keys.Span{Start: layout.Encode([]byte("key-")), End: layout.Encode([]byte("key."))}
)

// addToTallies adds 1 to a tally, or to all of a group. On an unfit key it does the same, and then fails.
func addToTallies(call *locuspb.CallRequest, tx raftstore.Tx) error {
	targets := [][]byte{call.Key}
	switch {
	case bytes.HasSuffix(call.Key, tallyMark):
		targets = nil
		for k := range talliesPerGroup {
			targets = append(targets, fmt.Append(bytes.Clone(call.Key), k))
		}
	case ofJobs(call.Key, nil):
	case bytes.Equal(call.Argument, filtered):
		return &api.InternalError{Reason: "the filter of a job has let the key pass"}
	default:
		return nil
	}
	for _, key := range targets {
		raw, _, err := tx.Get(key)
		if err == nil {
			err = tx.Put(key, binary.BigEndian.AppendUint64(nil, Counter(raw)+1), 0)
		}
		if err != nil {
			return err
		}
	}
	if bytes.HasSuffix(call.Key, unfitMark) {
		return errUnfit
	}
	return nil
}

// ofJobs is the filter of the jobs.
func ofJobs(key, _ []byte) bool {
	return bytes.Contains(key, tallyMark) || bytes.HasSuffix(key, unfitMark)
}

// groupOf returns the tallies that begin as a key does, or any other key alone.
func groupOf(key []byte) keys.Span {
	if i := bytes.Index(key, tallyMark); i >= 0 {
		return keys.PrefixSpan(key[:i+len(tallyMark)])
	}
	return keys.KeySpan(key)
}

// current returns the work of the job under way, and the number of keys or groups that it changes.
func (j *jobs) current() (w raftstore.Work, changes int) {
	w, changes = raftstore.Work{Call: &locuspb.CallRequest{Function: addTally}}, len(j.tallies)
	switch (j.first + j.number) % 4 {
	case 1:
		w.Group, changes = groupOf, changes/talliesPerGroup
	case 2:
		w.Filter = func(key, value []byte) (bool, error) { return ofJobs(key, value), nil }
		w.Call.Argument = filtered
	case 3:
		w, changes = raftstore.Work{Rows: &raftstore.Rows{}}, len(j.rows)
	}
	return w, changes
}

// someRows returns the rows of a random span. It mostly contains the key at which the job goes on, and begins before it.
func (j *jobs) someRows(next []byte) *raftstore.Rows {
	w := j.r.c.W
	at, _ := slices.BinarySearchFunc(j.rows, next, bytes.Compare)
	first, end := max(0, at-1-w.Rand.IntN(3)), at+1+w.Rand.IntN(12)
	if w.Chance(0.1) {
		first = min(at+1, len(j.rows)-1)
	}
	out := &raftstore.Rows{Span: jobSpan}
	if first > 0 {
		out.Span.Start = j.rows[first]
	}
	if end < len(j.rows) {
		out.Span.End = j.rows[end]
	}
	for _, key := range j.rows[first:min(end, len(j.rows))] {
		out.List = append(out.List, raftstore.Row{Key: key, Value: binary.BigEndian.AppendUint64(nil, uint64(j.number))})
	}
	return out
}

// startJobs creates the tallies and begins the first job.
func (r *run) startJobs() error {
	j := &jobs{r: r, first: r.c.W.Rand.IntN(4)}
	r.jobs = j
	for i := range r.Keys {
		for k := range talliesPerGroup {
			j.tallies = append(j.tallies, layout.Encode(fmt.Appendf(nil, "key-%02d%s%d", i, tallyMark, k)))
			j.rows = append(j.rows, layout.Encode(fmt.Appendf(nil, "key-%02d-row-%d", i, k)))
		}
		if i%2 == 0 {
			j.unfit = append(j.unfit, layout.Encode(fmt.Appendf(nil, "key-%02d%s", i, unfitMark)))
		}
	}
	for _, key := range slices.Concat(j.tallies, j.unfit) {
		req := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: key, Value: make([]byte, 8)}}}}}
		if _, err := r.do(req); err != nil {
			return err
		}
	}
	j.begin()
	j.grant()
	j.work()
	return nil
}

// id is that of the job under way.
func (j *jobs) id() []byte { return fmt.Append(nil, "job", j.number) }

func (j *jobs) begin() {
	j.number++
	j.seen = make(map[ids.RangeID]raftstore.Progress)
	j.done = nil
	j.forgot = nil
	j.count = nil
	j.r.c.Stats.Jobs++
	if w, _ := j.current(); w.Rows == nil {
		j.added++
	} else {
		j.written = uint64(j.number)
	}
}

// grant extends the deadline, as long as the job has something to do.
func (j *jobs) grant() {
	w := j.r.c.W
	if !tiled(j.done, jobSpan) {
		now := hlc.FromTime(epoch.Add(w.Now()))
		j.deadline = max(j.deadline, now.Add(w.Between(300*time.Millisecond, 10*time.Second)))
	}
	w.After(w.Between(100*time.Millisecond, 5*time.Second), "grant", j.grant)
}

// work sends a step, or removes progress once the job is done, again and again.
func (j *jobs) work() {
	w, c := j.r.c.W, j.r.c
	if c.lull.postpones(j.work) {
		return
	}
	if tiled(j.forgot, jobSpan) {
		if j.idle = !j.r.chaos; j.idle {
			return
		}
		j.begin()
	}
	if n := c.Nodes[w.Rand.IntN(len(c.Nodes))]; n.Up() && !n.proc.Paused() {
		for _, i := range n.Store.Ranges() {
			if i.Leaseholder && i.Descriptor.Span.Overlaps(jobSpan) && w.Chance(0.7) {
				j.send(n, i.Descriptor.ID)
			}
		}
	}
	w.After(w.Between(5*time.Millisecond, 300*time.Millisecond), "work", j.work)
}

func (j *jobs) send(n *Node, id ids.RangeID) {
	w, number := j.r.c.W, j.number
	if tiled(j.done, jobSpan) {
		if j.count == nil || j.count.failed || !j.count.rest.Empty() {
			j.countNext(n, id)
			return
		}
		n.Store.Forget(id, j.id(), jobSpan, j.deadline, func(part keys.Span, err error) {
			if err == nil && number == j.number {
				j.forgot = append(j.forgot, part)
			}
		})
		return
	}
	work, _ := j.current()
	if work.Rows != nil {
		work.Rows = j.someRows(j.seen[id].Next)
	}
	step := &raftstore.Step{
		Job: j.id(), Span: jobSpan, Deadline: j.deadline, Seen: j.seen[id], MaxKeys: 1 + w.Rand.IntN(10),
		MaxSkipped: uint64(w.Rand.IntN(4)), Work: work,
	}
	take := func(step *raftstore.Step) {
		n.Store.Step(id, step, func(out raftstore.StepResult, err error) {
			switch {
			case err != nil || number != j.number:
			case out.Err != nil && !errors.Is(out.Err, errUnfit):
				j.r.c.violate(fmt.Errorf("a job's call on %q: %w", out.Failed, out.Err))
			default:
				j.r.c.Stats.JobSteps++
				j.r.c.Stats.JobSkips += out.Skips
				j.seen[id] = out.Progress
				if out.Next == nil {
					j.done = append(j.done, out.Span)
				}
			}
		})
	}
	if w.Chance(0.5) { // the next step follows before this one is applied
		proc := n.proc
		step.Ahead = func(p raftstore.Progress) {
			next := *step
			next.Seen, next.Ahead = p, nil
			w.After(0, "step ahead", func() {
				if n.proc == proc && n.Up() {
					take(&next)
				}
			})
		}
	}
	take(step)
	proc := n.proc
	if w.Chance(0.2) { // the same step comes again
		w.After(w.Between(0, 20*time.Second), "late step", func() {
			if n.proc == proc && n.Up() {
				take(step)
			}
		})
	}
}

// countNext adds what the job has changed in a range, if the range is next. The progress stays until all is counted
// (rule J3).
func (j *jobs) countNext(n *Node, id ids.RangeID) {
	if j.count == nil || j.count.failed {
		// It has to be above every step that was answered, whose store may have a faster clock.
		ts := n.hlc.Now()
		for _, other := range j.r.c.Nodes {
			if other.Up() {
				ts = max(ts, other.hlc.Now())
			}
		}
		j.count = &count{ts: ts, rest: jobSpan}
	}
	c := j.count
	if i, ok := n.Store.Range(id); !ok || !i.Descriptor.Span.Contains(c.rest.Start) {
		return
	}
	begin := c.rest.Start
	n.Store.Progress(id, j.id(), c.rest, c.ts, func(p raftstore.Progress, err error) {
		switch {
		case c.failed || !bytes.Equal(begin, c.rest.Start): // it was counted already
		case err != nil || !bytes.Equal(begin, p.Span.Start):
			c.failed = true
		default:
			c.changed, c.skipped = c.changed+p.Changed, c.skipped+p.Skipped
			for _, k := range p.SkippedKeys {
				c.listed = append(c.listed, k.Key)
			}
			c.rest.Start = p.Span.End
			if c.rest.Empty() {
				j.checkCount(c)
			}
		}
	})
}

// checkCount compares what a job has counted with what it had to do.
func (j *jobs) checkCount(c *count) {
	w, changes := j.current()
	if c.changed != uint64(changes) {
		j.r.c.violate(fmt.Errorf("J3: a job has changed %d of %d tallies, groups or rows", c.changed, changes))
	}
	if w.Rows == nil && (c.skipped != uint64(len(j.unfit)) || !slices.EqualFunc(c.listed, j.unfit, bytes.Equal)) {
		j.r.c.violate(fmt.Errorf("J3: a job has skipped %d of %d unfit keys, and lists %q", c.skipped, len(j.unfit), c.listed))
	}
}

// tiled reports whether some parts cover a span together.
func tiled(parts []keys.Span, span keys.Span) bool {
	for at := span.Start; ; {
		next := at
		for _, p := range parts {
			if bytes.Compare(p.Start, at) <= 0 && (p.End == nil || bytes.Compare(p.End, next) > 0) {
				if next = p.End; next == nil {
					return true
				}
			}
		}
		if bytes.Compare(next, span.End) >= 0 {
			return true
		}
		if bytes.Equal(next, at) {
			return false
		}
		at = next
	}
}

// check compares the tallies with the number of jobs, and the rows with the last job that wrote them.
func (j *jobs) check() error {
	for _, c := range []struct {
		keys [][]byte
		want uint64
		what string
	}{{j.tallies, j.added, "R11: the tally"}, {j.rows, j.written, "H6: the row"}, {j.unfit, 0, "calls that failed have written: the key"}} {
		for _, key := range c.keys {
			g, err := j.r.read(key)
			if err != nil {
				return err
			}
			if got := Counter(g.GetValue()); got != c.want {
				return fmt.Errorf("%s %q is %d instead of %d after %d jobs", c.what, key, got, c.want, j.number)
			}
		}
	}
	return nil
}

// do sends a request through a new client, and waits for the response.
func (r *run) do(req *locuspb.Request) (*locuspb.Response, error) {
	cl := NewClient(r.c, 9999, 0, 0, nil, nil)
	cl.busy = true
	var done *clientcore.Done
	w := r.c.W
	_, err := cl.core.Submit(w.Now(), clientcore.Op{Request: req, Deadline: w.Now() + time.Minute, Tag: func(d clientcore.Done) { done = &d }})
	if err != nil {
		return nil, err
	}
	cl.effects()
	w.RunUntil(w.Now()+time.Minute, func() bool { return done != nil })
	if done == nil {
		return nil, errors.New("the last request did not end")
	}
	return done.Response, done.Err
}
