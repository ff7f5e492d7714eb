package storesim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

// followerSilence is the time without an answer after which a follower is replaced.
const followerSilence = 20 * time.Second

// restAfter is how old a saved frontier gets while there is nothing to do. With the wait for a page that is more than the
// retention window, so only rule Y4 keeps its changes.
func (s *standing) restAfter() time.Duration { return s.r.c.retention * 3 / 4 }

// followedJob is a trigger or a window job.
type followedJob struct {
	name      []byte
	followers map[followerKey]*follower
	// watermark is the highest that a survey has found, and wanted the highest that somebody waits for.
	watermark, wanted hlc.Timestamp
	// gaps have the changes that the job was told to go on without.
	gaps   []gap
	forgot []keys.Span
}

type followerKey struct {
	store ids.StoreID
	id    ids.RangeID
}

// gap has the changes of a span with timestamps in (from, to].
type gap struct {
	span     keys.Span
	from, to hlc.Timestamp
}

func (j *followedJob) mayLack(key []byte, ts hlc.Timestamp) bool {
	return slices.ContainsFunc(j.gaps, func(g gap) bool { return g.span.Contains(key) && g.from < ts && ts <= g.to })
}

// follower does for one job in one range what package events does on the leaseholder. It ends at any error.
type follower struct {
	s     *standing
	job   *followedJob
	n     *Node
	proc  *sim.Process
	desc  *topology.Descriptor
	saved raftstore.Progress
	done  frontier.Frontier
	heard time.Duration
	ended bool
}

// follow begins a follower in a range that a store leads, unless it has one.
func (s *standing) follow(job *followedJob, n *Node, desc *topology.Descriptor) {
	key, now := followerKey{n.ID, desc.ID}, s.r.c.W.Now()
	if old := job.followers[key]; old != nil {
		if !old.ended && old.proc == n.proc && now-old.heard < followerSilence {
			return
		}
		old.ended = true
	}
	f := &follower{s: s, job: job, n: n, proc: n.proc, desc: desc, heard: now}
	job.followers[key] = f
	f.step(raftstore.Follow{}, func(raftstore.Followed) { f.read() })
}

// then goes on after an answer, sometimes much later.
func (f *follower) then(err error, next func()) {
	w := f.s.r.c.W
	f.heard, f.ended = w.Now(), f.ended || err != nil
	pause := time.Duration(0)
	if w.Chance(0.1) {
		pause = w.Between(0, 8*time.Second)
	}
	f.proc.After(pause, "follower", func() {
		if !f.ended && !f.s.stopped {
			next()
		}
	})
}

// step takes a step from done. Some steps come again later.
func (f *follower) step(s raftstore.Follow, next func(raftstore.Followed)) {
	c := f.s.r.c
	s.Job = f.job.name
	s.Span = jobSpan
	s.Deadline = f.s.grant()
	s.Revision = f.saved.Revision
	s.Done = f.done
	if s.Restart {
		f.job.gaps = append(f.job.gaps, gap{f.done.Span(), f.saved.Frontier.Oldest(), s.Deadline})
	}
	f.n.Store.Follow(f.desc.ID, &s, func(out raftstore.Followed, err error) {
		f.then(err, func() {
			if out.Err != nil {
				c.violate(fmt.Errorf("a trigger's call: %w", out.Err))
			}
			if out.Stale || out.Revision != f.saved.Revision {
				f.saved, f.done = out.Progress, out.Frontier
			}
			next(out)
		})
	})
	if c.W.Chance(0.2) {
		f.proc.After(c.W.Between(0, 5*time.Second), "late step", func() {
			f.n.Store.Follow(f.desc.ID, &s, func(raftstore.Followed, error) {})
		})
	}
}

func (f *follower) read() {
	w, op := f.s.r.c.W, f.done.Request()
	op.Causes, op.WaitMs = true, w.Between(2*time.Second, 10*time.Second).Milliseconds()
	op.MaxBytes = []uint64{0, 0, 0, 2000}[w.Rand.IntN(4)]
	f.readOn(f.n, op, f.desc.Replicas)
}

// readOn reads a page on a store, or on others if that does not have the changes any more. If none has, the job goes on without
// them, as if its user had resumed it so.
func (f *follower) readOn(n *Node, op *locuspb.ChangesRequest, others []topology.Replica) {
	c := f.s.r.c
	req := &locuspb.Request{RangeId: uint64(f.desc.ID), BoundsEpoch: f.desc.Epoch.Bounds, Op: &locuspb.Request_Changes{Changes: op}}
	n.Store.ReadChanges(req, raftstore.Feed{}, func(resp *locuspb.Response) {
		err := api.FromProto(resp.Error)
		if !errors.As(err, new(*api.TimestampUnavailableError)) {
			f.then(err, func() { f.handle(resp.GetChanges()) })
			return
		}
		f.then(nil, func() {
			i := slices.IndexFunc(others, func(r topology.Replica) bool { return r.Store != f.n.ID && !c.node(r.Store).lost })
			if i < 0 {
				c.Stats.FollowedGaps++
				f.step(raftstore.Follow{Restart: true}, func(raftstore.Followed) { f.read() })
			} else if other := c.node(others[i].Store); other.Up() && !other.proc.Paused() {
				op.AnyReplica, op.WaitMs = true, 0
				f.readOn(other, op, others[i+1:])
			} else {
				f.ended = true
			}
		})
	})
}

// handle takes the steps for a page.
func (f *follower) handle(page *locuspb.ChangesResponse) {
	page.Changes = slices.DeleteFunc(page.Changes, func(c *locuspb.Change) bool { return !f.s.concerns(f.job, c) })
	if len(page.Changes) > 0 && f.job == f.s.trigger {
		f.call(page, 0)
		return
	}
	f.done = f.done.After(page, len(page.Changes))
	parts, saved := f.s.partsOf(page.Changes), f.saved.Frontier.Resolved()
	if len(parts) == 0 && (f.done.Resolved() <= saved || f.job.wanted <= saved && f.s.now().Sub(saved) < f.s.restAfter()) {
		f.read()
		return
	}
	f.step(raftstore.Follow{Parts: parts}, func(raftstore.Followed) { f.read() })
}

// call takes the steps of a trigger for the changes of a page that are not taken yet.
func (f *follower) call(page *locuspb.ChangesResponse, taken int) {
	calls := &raftstore.Calls{
		Call: &locuspb.CallRequest{Function: noteChange}, Page: page, Taken: taken, Most: f.s.r.c.W.Rand.IntN(3), Argument: f.s.argumentOf,
	}
	f.step(raftstore.Follow{Calls: calls}, func(out raftstore.Followed) {
		if out.Stale || out.Taken == len(page.Changes) {
			f.read()
			return
		}
		f.call(page, out.Taken)
	})
}

// survey raises a job's watermark, if the leaseholders tell its progress in the whole span as of one timestamp (rules V2 and V3).
func (s *standing) survey(job *followedJob, ts hlc.Timestamp) {
	var told []keys.Span
	watermark := ts
	s.eachLed(jobSpan, func(n *Node, desc *topology.Descriptor) {
		n.Store.Progress(desc.ID, job.name, jobSpan, ts, func(p raftstore.Progress, err error) {
			if err != nil || p.Frontier == nil {
				return
			}
			told, watermark = append(told, p.Span), min(watermark, p.Frontier.Resolved(), p.Undelivered)
			if tiled(told, jobSpan) && watermark > job.watermark {
				job.watermark = watermark
				s.checkWatermark()
			}
		})
	})
}

// eachLed calls f for the ranges of a span that running stores lead.
func (s *standing) eachLed(span keys.Span, f func(*Node, *topology.Descriptor)) {
	for _, n := range s.r.c.Nodes {
		if !n.Up() || n.proc.Paused() {
			continue
		}
		for _, i := range n.Store.Ranges() {
			if i.Leaseholder && i.Descriptor.Span.Overlaps(span) {
				f(n, i.Descriptor)
			}
		}
	}
}
