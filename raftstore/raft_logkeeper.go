package raftstore

import (
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/roster"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// logKeeper bounds the size of the store's log. An entry that a checkpoint covers is kept only while another replica
// lacks it, and only within Options.LogBytes. Followers keep the same entries as their leader, because any of them may be
// the leader when the other replica returns.
type logKeeper struct {
	s *Store
	// files runs the file I/O of compactions, so that neither appends nor checkpoints queue behind it.
	files      Queue
	compacting atomic.Bool

	mu sync.Mutex
	// covered has the replicas whose logs still have entries that a checkpoint covers. kept is the sum of their sizes.
	covered map[ids.RangeID]coveredLog
	kept    int64
	// large has those with more than one part in Options.PacedReplicas of the budget, which every trim visits.
	large roster.Set
	// replicated has the last report of each range's leader (Replica.replicatedIndex).
	replicated map[ids.RangeID]ids.Index
}

// coveredLog is a replica and its applied index in the last checkpoint.
type coveredLog struct {
	r       *Replica
	durable ids.Index
	size    int64 // of the log at its last trim, if it kept entries for a follower
}

func newLogKeeper(s *Store) *logKeeper {
	return &logKeeper{
		s: s, files: s.exec.NewQueue(QueueDisk),
		covered: make(map[ids.RangeID]coveredLog), replicated: make(map[ids.RangeID]ids.Index),
	}
}

// truncate lets some groups drop the log entries that a durable checkpoint covers.
func (s *Store) truncate(applied []coveredLog) {
	var replicas []*Replica
	s.logs.mu.Lock()
	for _, c := range applied {
		s.logs.uncoverLocked(c.r.id)
		s.logs.covered[c.r.id], replicas = c, append(replicas, c.r)
	}
	s.logs.mu.Unlock()
	s.logs.trim(replicas)
}

// forget is called when a replica has been removed.
func (k *logKeeper) forget(id ids.RangeID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.uncoverLocked(id)
	delete(k.replicated, id)
}

func (k *logKeeper) uncoverLocked(id ids.RangeID) {
	k.kept -= k.covered[id].size
	delete(k.covered, id)
	k.large.Put(id, false)
}

// noteReplicated records the index up to which a range's leader needs no entries for any follower. 0 forgets it.
func (k *logKeeper) noteReplicated(id ids.RangeID, index ids.Index) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if index == 0 {
		delete(k.replicated, id)
		return
	}
	k.replicated[id] = index
}

// replicatedIndex returns the index up to which no follower of a leader needs entries; 0 if that is not known.
func (r *Replica) replicatedIndex(st *replicaState) ids.Index {
	if st.desc == nil || len(st.progress) != len(st.desc.Replicas) {
		return 0
	}
	first, index := r.store.log.Bounds(r.id)
	for _, p := range st.progress {
		// A follower that is away and behind the start of the log will need a snapshot whatever is kept.
		lost := !p.Active && !p.Snapshotting && p.Match != 0 && p.Match < first
		if p.Replica != r.self && !lost {
			index = min(index, p.Match)
		}
	}
	return index
}

// trim truncates the logs of some replicas, and the large ones, as far as followers and the budget allow. It runs after
// each checkpoint and periodically, because followers also catch up while no checkpoint is taken. These logs share what
// the others leave of the budget, and get at least their part of it by number.
func (k *logKeeper) trim(among []*Replica) {
	log, o := k.s.log, &k.s.opts
	full := o.DiskNearlyFull()
	among = distinct(append(k.s.replicasOf(k.large.Members()), among...))
	k.mu.Lock()
	defer k.mu.Unlock()
	var visited []coveredLog
	for _, r := range among {
		c, ok := k.covered[r.id]
		if !ok {
			continue
		}
		k.uncoverLocked(r.id)
		if first, _ := log.Bounds(r.id); c.durable > first && !c.r.snapshot().gone {
			visited = append(visited, coveredLog{r: c.r, durable: c.durable})
		}
	}
	budget := max(o.LogBytes-k.kept, o.LogBytes/int64(max(1, len(visited)+len(k.covered)))*int64(len(visited)))
	unneeded := make([]ids.Index, len(visited))
	awaited := make([]int64, len(visited)) // the most that each keeps for followers that are catching up
	var sizes, awaitedSizes []int64
	for i, c := range visited {
		if unneeded[i] = k.unneededLocked(c, full); unneeded[i] < c.durable {
			c.size = log.GroupSize(c.r.id)
			sizes = append(sizes, c.size)
			if awaited[i] = c.catchUpBytes(); awaited[i] > 0 {
				awaitedSizes = append(awaitedSizes, min(c.size, awaited[i]))
			}
		}
		k.covered[c.r.id], k.kept = c, k.kept+c.size
		k.large.Put(c.r.id, c.size > o.LogBytes/int64(o.PacedReplicas))
	}
	share := min(fairShare(sizes, budget), retainedLags*o.MaxLagBytes)
	awaitedShare := fairShare(awaitedSizes, catchUpLogs*o.LogBytes)
	if full {
		awaitedShare = 0
	}
	for i, c := range visited {
		to := min(c.durable, max(unneeded[i], log.Newest(c.r.id, max(share, min(awaited[i], awaitedShare)))))
		if c.r.snapshot().damaged && !full {
			// It sends no snapshots, so it also keeps the entries of followers that its leader has given up (rule O12).
			to = min(c.durable, log.Newest(c.r.id, retainedLags*o.MaxLagBytes))
		}
		if first, _ := log.Bounds(c.r.id); to > first {
			c.r.post(raftInput{run: func() { c.r.truncate(to) }})
		}
	}
}

const (
	// retainedLags times Options.MaxLagBytes bounds the log that one range keeps for replicas that are away.
	retainedLags = 2
	// catchUpLogs times Options.LogBytes bounds the logs that all ranges keep for followers that are catching up.
	catchUpLogs = 4
)

// catchUpBytes returns the size of the range if the replica leads it and a follower that responds lacks covered entries.
// Otherwise it returns 0.
//
// Rule L29: A leader keeps up to the size of its range in entries for a follower that is catching up.
// The time for sending and ingesting a snapshot grows with the range, and so do the entries that the follower needs
// afterwards. Beyond the size of the range, another snapshot is cheaper. A nearly full disk keeps no more than usual.
//
// Without it: a range of 768 MiB takes 20 s to copy, and gets 5 MiB of writes a second. The entries behind each snapshot
// are gone when it has been ingested, so the range is copied for ever and is never repaired.
//
// Tests: TestL29….
func (c coveredLog) catchUpBytes() int64 {
	st := c.r.snapshot()
	lacks := func(p ReplicaProgress) bool { return p.Active && p.Match < c.durable }
	if !st.isLeader || !slices.ContainsFunc(st.progress, lacks) {
		return 0
	}
	bytes, _ := st.size()
	return int64(bytes)
}

// unneededLocked returns the index up to which a replica would drop its entries if there were no budget. full says
// whether the disk is nearly full.
func (k *logKeeper) unneededLocked(c coveredLog, full bool) ids.Index {
	st := c.r.snapshot()
	if keep := ids.Index(k.s.opts.RetainedEntries); keep > 0 || full {
		to := c.durable
		if !full {
			to -= min(to, keep)
		}
		for _, p := range st.progress {
			if p.Active {
				to = min(to, p.Match)
			}
		}
		return to
	}
	if st.isLeader {
		return c.r.replicatedIndex(&st)
	}
	return k.replicated[c.r.id]
}

// fairShare returns the largest limit such that the sizes, each cut to the limit, sum to at most budget. So busy ranges
// lose their entries first, and a range with a few writes needs no snapshot because of them. It sorts sizes.
func fairShare(sizes []int64, budget int64) int64 {
	slices.Sort(sizes)
	for i, size := range sizes {
		if share := budget / int64(len(sizes)-i); size > share {
			return share
		}
		budget -= size
	}
	return math.MaxInt64
}

// truncate drops the log entries up to an index. REQUIRES: the Raft queue; a durable checkpoint covers them (I10).
func (r *Replica) truncate(to ids.Index) {
	if r.raft.stopped {
		return
	}
	applied := r.snapshot().applied.Index
	invariant.Check(to <= applied, "range %s: the log is truncated to %d, but applied to %d (I10)", r.id, to, applied)
	term, err := r.store.log.Term(r.id, to)
	if errors.Is(err, raftlog.ErrNoGroup) || errors.Is(err, raft.ErrCompacted) {
		return // meanwhile a snapshot has reset the group's log, or the replica was removed
	}
	if err != nil {
		r.store.fatal(err)
		return
	}
	r.store.logWriter.append(&appendTask{extra: raftlog.Batch{Groups: []raftlog.Write{
		{Group: r.id, Truncate: &raftlog.Position{Index: to, Term: term}},
	}}})
}

// compactionSteps bounds the steps of one compaction, and thereby the rate of copying to about 32 MiB a second.
const compactionSteps = 32

// compact frees the space of truncated entries, unless a compaction is still under way.
func (k *logKeeper) compact() {
	if k.compacting.CompareAndSwap(false, true) {
		k.s.logWriter.maintain(func() error { return k.compactStep(compactionSteps) })
	}
}

// compactStep begins the next of at most left steps. REQUIRES: the log writer's queue.
func (k *logKeeper) compactStep(left int) (err error) {
	var c *raftlog.Compaction
	if log, ok := k.s.log.(raftlog.Compactor); !ok {
		err = k.s.log.Compact()
	} else if left > 0 {
		c, err = log.BeginCompaction()
	}
	if c == nil {
		k.compacting.Store(false)
		return err
	}
	k.files.Post(func() {
		if k.s.stopped() {
			return
		}
		c.Run()
		k.s.logWriter.maintain(func() error {
			if err := c.Finish(); err != nil {
				return err
			}
			return k.compactStep(left - 1)
		})
	})
	return nil
}
