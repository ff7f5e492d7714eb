package raftstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// dueLog notes which tasks the due queues of a cluster have started, instead of running them.
type dueLog struct {
	c       *testCluster
	started []string
	// held: tasks stay started until the test calls end.
	held bool
	ends []func()
}

func newDueLog(c *testCluster) *dueLog {
	l := &dueLog{c: c}
	for _, n := range c.nodes {
		l.watch(n)
	}
	return l
}

// watch replaces the handlers of a store, whose process may have just started.
func (l *dueLog) watch(n *testNode) {
	n.handlers = map[keyrecord.Kind]dueHandler{keyrecord.Task: func(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
		l.started = append(l.started, fmt.Sprintf("%s/%s r%d", d.key[4:], d.id, d.revision))
		if l.held {
			l.ends = append(l.ends, func() { done(0) })
			return
		}
		done(0)
	}}
}

func (l *dueLog) take() string {
	slices.Sort(l.started)
	out := strings.Join(l.started, "; ")
	l.started = nil
	return out
}

func (l *dueLog) want(want string) {
	l.c.t.Helper()
	if got := l.take(); got != want {
		l.c.t.Errorf("started %q, want %q", got, want)
	}
}

func (c *testCluster) dueTask(k, id string, in time.Duration) *keyrecord.Record {
	r := taskOf(k, id)
	r.Due = hlc.FromTime(c.nodes[0].wall.Add(in))
	return r
}

// A leaseholder starts each task when it is due: one that it was told of, and one that it has read when it began to
// lead.
func TestDueQueueStartsWhatIsDue(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	l := newDueLog(c)
	never := taskOf("n", "1")
	c.setRecords(testRange, c.dueTask("a", "1", 0), c.dueTask("b", "1", time.Second), c.dueTask("c", "1", 5*time.Second), never)
	l.want("a/1 r1")
	c.tick(5)
	l.want("")
	c.tick(6)
	l.want("b/1 r1")

	// The records are still there, so the next leaseholder starts what is due by then.
	c.elect(testRange, 2)
	c.tick(1)
	l.want("a/1 r1; b/1 r1")
	c.tick(60)
	l.want("c/1 r1")
	c.healthy()
}

// A record that is written while the leaseholder reads its records is in the due queue with its newest revision, and a
// deleted one is not started for ever.
func TestDueQueueHearsOfChangesWhileItReads(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	l := newDueLog(c)
	c.setRecords(testRange, c.dueTask("a", "1", 3*time.Second))
	n := c.node(2)
	n.exec.hold(true, QueueRead)
	c.elect(testRange, 2)
	newer := c.dueTask("a", "1", 4*time.Second)
	newer.Revision = 2
	c.setRecords(testRange, newer, c.dueTask("b", "1", time.Second))
	n.exec.hold(false, QueueRead)
	c.settle()
	// The read had begun before these writes, and comes to the record only now.
	a := &n.replica(testRange).dueQueue
	a.found(a.mu.leads, []dueRecord{{kind: keyrecord.Task, key: key("a"), id: []byte("1"), revision: 1, due: hlc.FromTime(n.wall)}}, keyrecord.Task, 0)
	c.tick(60)
	l.want("a/1 r2; b/1 r1")
}

// The due queue keeps a bounded number of records, and reads the others when these are used up.
//
// *Breaks:* a range with more tasks than the due queue holds runs only the first ones.
func TestDueQueueIsBounded(t *testing.T) {
	c := newTestCluster(t, 1)
	l := newDueLog(c)
	n := c.node(1)
	n.dueQueues.bytes.Add(n.opts.WaitingBytes) // other ranges have used up the store's bytes
	const tasks = 5 * minDueRecords
	for i := range tasks {
		c.setRecords(testRange, c.dueTask("k", fmt.Sprintf("%02d", i), 10*time.Second+time.Duration(tasks-i)*time.Millisecond))
	}
	a := &n.replica(testRange).dueQueue
	if kept := ordered.AsMap(&a.mu.lanes[0].waiting).Len(); kept != minDueRecords {
		t.Errorf("the agenda keeps %d records", kept)
	}
	if _, first, _ := ordered.AsMap(&a.mu.lanes[0].waiting).Min(); string(first.id) != fmt.Sprint(tasks-1) {
		t.Errorf("the next record is %s", first.id)
	}
	// What was started stays in the engine here, because nothing deletes it. So the handler deletes it.
	watched := n.handlers[keyrecord.Task]
	n.handlers[keyrecord.Task] = func(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
		r.seq.submit(&command{act: func(b *batch) (*locuspb.Response, error) {
			b.dropRecord(&keyrecord.Record{Kind: d.kind, Key: d.key, ID: d.id})
			return &locuspb.Response{}, nil
		}, done: func(*locuspb.Response) { watched(r, d, done) }})
	}
	c.tick(130)
	started := strings.Split(l.take(), "; ")
	if len(slices.Compact(started)) != tasks || len(started) != tasks {
		t.Errorf("%d tasks were started, %d of them different", len(started), len(slices.Compact(started)))
	}
	if a.mu.bytes != 0 || n.dueQueues.bytes.Load() != n.opts.WaitingBytes || len(n.dueQueues.active.Due(hlc.Max, 9)) != 0 {
		t.Errorf("an empty agenda counts %d bytes, and %d agendas are active", a.mu.bytes, len(n.dueQueues.active.Due(hlc.Max, 9)))
	}
}

// A range that was split starts each task once: the parent those that it has kept, the child the others.
func TestDueQueueAfterASplit(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	l := newDueLog(c)
	by := make(map[string]ids.RangeID)
	for _, n := range c.nodes {
		watched := n.handlers[keyrecord.Task]
		n.handlers[keyrecord.Task] = func(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
			if r.snapshot().desc.Span.Contains(d.key) {
				by[string(d.key[4:])] = r.id
				watched(r, d, done)
				return
			}
			done(0)
		}
	}
	c.setRecords(testRange, c.dueTask("d", "1", 3*time.Second), c.dueTask("p", "1", 3*time.Second))
	c.split(testRange, "m", 20)
	c.tick(40)
	l.want("d/1 r1; p/1 r1")
	if by["d"] != testRange || by["p"] != 20 {
		t.Errorf("the tasks were started by %v", by)
	}
}
