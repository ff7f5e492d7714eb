package check

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
)

// Down is a fault that a run on an existing cluster has observed: a node, or the placement driver, did not report.
const Down Fault = "down"

const (
	observeEvery = 500 * time.Millisecond
	// silentAfter is the silence after which a node counts as down. Nodes send a heartbeat every second.
	silentAfter = 2500 * time.Millisecond
	// minAfterCue is the number of operations on registers that a verdict needs after the cue, which is the note that
	// asks the operator to inject faults. One client makes more in two seconds, even if a round trip takes 50 ms.
	minAfterCue = 25
)

// runExisting is Run on the cluster of o.Existing.
func runExisting(ctx context.Context, o Options, s *Summary) (err error) {
	t := target{options: *o.Existing, http: o.HTTP, scratch: scratch(fmt.Sprintf("%s-%08x", keyspace, rand.Uint32()))}
	db, err := client.Open(ctx, t.options)
	if err != nil {
		return err
	}
	defer db.Close()

	status, err := db.Status(ctx)
	if err != nil {
		return err
	}
	t.options.ClusterID = status.ClusterID // no later client may reach another cluster at the same address
	s.Nodes = int(status.LiveNodes + status.SuspectNodes + status.DeadNodes)

	others, err := scratches(ctx, db)
	if err != nil {
		return err
	}
	for _, name := range others {
		o.Note(fmt.Sprintf(
			"The cluster has the data of another check. If that has ended, run: locus check remove %s", name))
	}

	if t.dir, err = os.MkdirTemp("", "locus-check-"); err != nil {
		return err
	}
	defer os.Remove(t.dir) // this fails, and so keeps the directory, if a violation has left files in it

	s.Scratch = string(t.scratch)
	o.Note(fmt.Sprintf("The check writes to the keyspaces and apps %s* of cluster %s.", t.scratch, status.ClusterID))
	err = run(ctx, t, o, s)

	if o.Keep {
		o.Note(fmt.Sprintf("To remove the check's data, run: locus check remove %s", t.scratch))
	} else if _, removal := Remove(context.WithoutCancel(ctx), db, s.Scratch); removal != nil {
		o.Note(fmt.Sprintf("The check could not remove its data. Run: locus check remove %s", t.scratch))
		err = errors.Join(err, removal)
	}
	return err
}

// observe waits until the given time, and records the nodes that are down meanwhile. It then waits for the cluster to
// accept writes.
func (n *Nemesis) observe(ctx context.Context, until time.Time) error {
	since := make(map[string]time.Duration) // when each current outage began, by the name of what is down
	end := func(what string) {
		now := time.Duration(n.Load.clock.Now())
		n.Add(Incident{Fault: Down, What: what, At: since[what], Lasted: now - since[what]})
		n.Load.ResetPauses()
		delete(since, what)
	}

	for Sleep(ctx, min(observeEvery, time.Until(until))) && time.Now().Before(until) {
		silent, complete := n.Load.silentNodes(ctx)
		for what, at := range silent {
			if _, known := since[what]; !known && ctx.Err() == nil {
				since[what] = at
			}
		}
		for what := range since {
			if _, still := silent[what]; !still && complete {
				end(what)
			}
		}
	}

	for _, what := range slices.Sorted(maps.Keys(since)) {
		end(what)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return n.AwaitWrites(ctx, time.Now())
}

// narrow makes a verdict count only the operations that began while the operator was asked to inject faults, and were
// answered. All others were checked too, but say nothing about those faults. It returns an error if too few remain.
func (l *Load) narrow(v *Verdict, cue, end history.Instant) error {
	counts := func(call history.Instant) bool { return cue <= call && call < end }

	v.Operations = 0
	v.Timestamps = 0
	used := make(map[string]bool)
	for _, o := range l.clock.Operations() {
		if counts(o.Call) && !o.Output.Unknown {
			v.Operations++
			used[o.Input.Key] = true
		}
	}
	v.Registers = len(used)
	for _, w := range l.clients {
		v.Timestamps += lists.Count(w.session.events, func(e history.Event) bool { return counts(e.Call) })
	}

	if v.Operations < minAfterCue {
		return fmt.Errorf("only %d operations on registers began after the cue to inject faults and were answered, "+
			"which is too few for a verdict; raise --time or --clients", v.Operations)
	}
	return nil
}

// silentNodes returns the nodes that do not report, with the times of their last reports on the load's clock. complete
// says that all other nodes are known to report. If the nodes cannot be listed, the placement driver counts as silent.
func (l *Load) silentNodes(ctx context.Context) (silent map[string]time.Duration, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	asked := time.Duration(l.clock.Now())
	nodes, err := l.admin.Nodes(ctx)
	if err != nil {
		return map[string]time.Duration{"the placement driver": asked}, false
	}

	silent = make(map[string]time.Duration)
	complete = true
	for _, n := range nodes {
		switch {
		case n.State == "left":
		case n.State != "up" || n.SinceHeartbeat > silentAfter:
			silent[fmt.Sprintf("store %d", n.Store)] = max(0, asked-n.SinceHeartbeat)
		case n.Unheard:
			complete = false
		}
	}
	return silent, complete
}

// compareReplicas lets the nodes compare the replicas of a keyspace. Unlike scanReplica, it moves no lease, and works
// with any number of replicas. It counts the ranges whose replicas did not all answer.
func (l *Load) compareReplicas(ctx context.Context, name string) error {
	ranges, err := l.admin.Keyspace(name).Ranges(ctx)
	if err != nil {
		return err
	}
	return parallel.All(len(ranges), func(i int) error {
		c, err := l.admin.CheckRange(ctx, ranges[i].ID)
		switch {
		case c.Result == client.CheckDamaged || c.Result == client.CheckUnclear:
			return violates("", "the replicas of range %d differ; store %d has the report %s", c.Range, c.Store, c.File)
		case err != nil:
			l.errors.add("comparing replicas", err)
			l.uncompared.Add(1)
		case c.Result != client.CheckEqual:
			l.errors.add("comparing replicas", errors.New(c.Reason))
			l.uncompared.Add(1)
		}
		return nil
	})
}
