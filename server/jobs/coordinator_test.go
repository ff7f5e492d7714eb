package jobs

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

const (
	running  = locuspb.JobState_JOB_STATE_RUNNING
	paused   = locuspb.JobState_JOB_STATE_PAUSED
	canceled = locuspb.JobState_JOB_STATE_CANCELED
	offset   = 250 * time.Millisecond
)

// world is a cluster of three nodes, each of which leads a third of the span. Coordinators come and go, answers are lost,
// and old coordinators go on for a while.
type world struct {
	t      *testing.T
	rng    *rand.Rand
	now    hlc.Timestamp
	record *locuspb.Job
	nodes  []*node
	// forgot: the progress was removed in some range.
	forgot bool
}

type node struct {
	part     keys.Span
	revision uint64        // newest record that it knows
	deadline hlc.Timestamp // it works until then; 0: it does not
	left     int           // keys
	visited  uint64
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 1)), now: hlc.FromTime(time.UnixMilli(1_700_000_000_000))}
	for i := range 3 {
		w.nodes = append(w.nodes, &node{part: keys.Span{Start: []byte{byte('a' + i)}, End: []byte{byte('b' + i)}}, left: w.rng.IntN(40)})
	}
	w.record = &locuspb.Job{Id: "job", Revision: 1, Wanted: running, State: running, Work: &locuspb.JobWork{Span: &locuspb.Span{Start: []byte("a"), End: []byte("d")}}}
	return w
}

// pass lets time pass, and the nodes work.
func (w *world) pass(d time.Duration) {
	for _, n := range w.nodes {
		if n.deadline > w.now && n.left > 0 {
			if w.record.State != running {
				w.t.Fatalf("R12: a node works on a job that is %s", w.record.State)
			}
			if w.forgot {
				w.t.Fatal("R13: a node works after the progress was removed")
			}
			done := min(n.left, w.rng.IntN(4))
			n.left, n.visited = n.left-done, n.visited+uint64(done)
		}
	}
	w.now = w.now.Add(d)
}

// order lets a node carry out an order; nil: it does not answer.
func (w *world) order(n *node, o *locuspb.JobOrder) *locuspb.JobReport {
	if w.rng.IntN(5) == 0 {
		return nil // the order is lost
	}
	r := &locuspb.JobReport{}
	part := &locuspb.JobPart{Span: api.SpanToProto(n.part), Visited: n.visited, Changed: n.visited}
	switch o.Kind {
	case locuspb.JobOrder_WORK:
		if n.revision = max(n.revision, w.record.Revision*uint64(w.rng.IntN(2))); o.Job.Revision < n.revision {
			return nil
		}
		if w.record.Revision > o.Job.Revision && n.revision == 0 {
			return nil // it reads the record when it first hears of the job
		}
		n.revision, n.deadline = o.Job.Revision, hlc.Timestamp(o.Job.Deadline)
		if r.Working = n.left > 0; !r.Working {
			r.Parts = append(r.Parts, part)
		}
	case locuspb.JobOrder_STOP:
		if o.Job.Revision < n.revision {
			return nil
		}
		n.revision, n.deadline = o.Job.Revision, 0
	case locuspb.JobOrder_COUNT:
		r.Parts = append(r.Parts, part)
	case locuspb.JobOrder_FORGET:
		if w.now > hlc.Timestamp(o.Job.Deadline) {
			w.forgot = true
			r.Parts = append(r.Parts, part)
		}
	}
	if w.rng.IntN(5) == 0 {
		return nil // the answer is lost
	}
	return r
}

// act does what a coordinator wants. It returns false when that one has ended.
func (w *world) act(c *Coordinator) bool {
	a := c.Next(w.now, len(w.nodes))
	switch {
	case a.End:
		return false
	case a.Save != nil:
		if c.job.Revision != w.record.Revision {
			c.Changed(proto.CloneOf(w.record))
			return true
		}
		w.record = proto.CloneOf(a.Save)
		c.Saved(a.Save)
	case a.Order != nil:
		for i, n := range w.nodes {
			if r := w.order(n, a.Order); r != nil {
				if c.Reported(a.Order, ids.StoreID(i+1), r) {
					return true
				}
			}
		}
		c.Answered(a.Order)
		w.pass(time.Second)
	default:
		w.pass(min(a.Wait, 5*time.Second))
	}
	return true
}

// TestCoordinators lets users pause, resume and cancel a job while coordinators are replaced and messages are lost.
func TestCoordinators(t *testing.T) {
	states := make(map[locuspb.JobState]int)
	for seed := range uint64(500) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			want := uint64(0)
			for _, n := range w.nodes {
				want += uint64(n.left)
			}
			active := []*Coordinator{NewCoordinator(proto.CloneOf(w.record), offset)}
			for step := 0; !w.record.Forgotten; step++ {
				if step > 5000 {
					t.Fatalf("the job does not end: %v", w.record)
				}
				i := w.rng.IntN(len(active))
				if !w.act(active[i]) && len(active) > 1 {
					active = append(active[:i], active[i+1:]...)
				}
				switch w.rng.IntN(60) {
				case 0: // another node takes over
					active = append(active, NewCoordinator(proto.CloneOf(w.record), offset))
				case 1:
					w.change(paused)
				case 2, 3, 4, 5, 6:
					w.change(running)
				case 7:
					if seed%3 == 0 {
						w.change(canceled)
					}
				}
				for _, c := range active {
					if w.rng.IntN(3) == 0 {
						c.Changed(proto.CloneOf(w.record))
					}
				}
			}
			states[w.record.State]++
			for _, n := range w.nodes {
				want -= uint64(n.left)
			}
			if w.record.Visited != want {
				t.Errorf("J3: the job has visited %d keys, and counted %d", want, w.record.Visited)
			}
			if w.record.State == locuspb.JobState_JOB_STATE_SUCCEEDED {
				for i, n := range w.nodes {
					if n.left != 0 {
						t.Errorf("the job has succeeded, and node %d has %d keys left", i, n.left)
					}
				}
			}
		})
	}
	if states[canceled] == 0 || states[locuspb.JobState_JOB_STATE_SUCCEEDED] == 0 {
		t.Errorf("the jobs ended as %v", states)
	}
}

// Rule J3: a job that is canceled while a range does not answer ends with what the others have said. It gets the rest of its
// counts before its progress is removed, also from another coordinator.
//
// *Breaks:* the job says for ever that it has changed nothing.
func TestJ3AJobThatIsCanceledIsCountedLater(t *testing.T) {
	w := newWorld(t, 1)
	w.record.State, w.record.Wanted = paused, canceled
	for _, n := range w.nodes {
		n.visited = 10
	}
	c := NewCoordinator(proto.CloneOf(w.record), offset)
	all := w.nodes
	w.nodes = all[:2]
	for range 100 {
		w.act(c)
	}
	require.Equal(t, []any{canceled, uint64(20), false}, []any{w.record.State, w.record.Visited, w.forgot})
	w.nodes = all
	for c = NewCoordinator(proto.CloneOf(w.record), offset); w.act(c); {
	}
	require.Equal(t, []any{uint64(30), true}, []any{w.record.Visited, w.record.Forgotten})
}

// change changes what is wanted, as a user does.
func (w *world) change(wanted locuspb.JobState) {
	j := w.record
	if Ended(j.State) || j.Wanted == wanted || j.Wanted == canceled || wanted == running && j.State != paused {
		return
	}
	j = proto.CloneOf(j)
	j.Wanted, j.Revision = wanted, j.Revision+1
	w.record = j
}

func TestSum(t *testing.T) {
	part := func(from, to string, visited uint64) *locuspb.JobPart {
		return &locuspb.JobPart{Span: &locuspb.Span{Start: []byte(from), End: []byte(to)}, Visited: visited}
	}
	all := keys.Span{Start: []byte("a"), End: []byte("z")}
	// A split at m was seen by one node, and not by the other.
	sum := Sum([]*locuspb.JobPart{part("m", "z", 2), part("a", "z", 7), part("a", "m", 5)}, all)
	if !sum.Rest.Empty() || sum.Visited != 7 {
		t.Errorf("%+v", sum)
	}
	if sum = Sum([]*locuspb.JobPart{part("a", "m", 5), part("n", "z", 2)}, all); string(sum.Rest.Start) != "m" || sum.Visited != 5 {
		t.Errorf("%+v", sum)
	}
	if sum = Sum([]*locuspb.JobPart{part("a", "", 5)}, keys.Span{Start: []byte("a")}); !sum.Rest.Empty() || sum.Visited != 5 {
		t.Errorf("%+v", sum)
	}
}

// TestRateIsShared: nodes that have nothing to do leave their part of a job's rate to the others.
func TestRateIsShared(t *testing.T) {
	job := &locuspb.Job{Id: "slow", Rate: 900, State: locuspb.JobState_JOB_STATE_RUNNING, Wanted: locuspb.JobState_JOB_STATE_RUNNING,
		Work: &locuspb.JobWork{Span: api.SpanToProto(keys.KeyspaceSpan(1))}}
	c := NewCoordinator(job, offset)
	const now, nodes = hlc.Timestamp(1) << 40, 3
	next := func() Action {
		for {
			a := c.Next(now, nodes)
			if a.Save == nil {
				return a
			}
			c.Saved(a.Save)
		}
	}
	a := next()
	require.EqualValues(t, 300, a.Order.Rate)
	require.True(t, c.Reported(a.Order, 1, &locuspb.JobReport{}), "the others hear of it at once")
	require.EqualValues(t, 450, next().Order.Rate)
	require.True(t, c.Reported(a.Order, 2, &locuspb.JobReport{}))
	require.False(t, c.Reported(a.Order, 2, &locuspb.JobReport{}))
	require.False(t, c.Reported(a.Order, 3, &locuspb.JobReport{Working: true}))
	require.EqualValues(t, 900, next().Order.Rate)
	require.True(t, c.Reported(a.Order, 1, &locuspb.JobReport{Working: true}), "it has begun to lead a part")
	require.EqualValues(t, 450, next().Order.Rate)
	require.True(t, c.Unreached(a.Order, 1), "it is down")
	require.False(t, c.Unreached(a.Order, 1))
	require.EqualValues(t, 900, next().Order.Rate)
}
