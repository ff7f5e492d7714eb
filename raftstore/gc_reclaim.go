package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/garbage"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// The engine frees the space of deleted records when it compacts, and only new writes make it compact. An idle store
// would therefore keep the data of a large range that has moved away, or of a dropped keyspace. Nothing is written and
// no checkpoint is taken, so the discard sequence, which can't pass the last checkpoint, stays below the deletions. A
// busy store does compact, but not the key spans to which nothing is written any more.
//
// So a store makes the engine rewrite its files once a quarter of them is dead, or if its disk is nearly full. It does
// so when it has been idle for a while, or when it has waited long enough for that.

const (
	// Reclaiming begins after reclaimIdleRounds consecutive rounds of housekeeping in which next to nothing was applied
	// (reclaimIdleBytes), or reclaimBusyRounds after there was enough to reclaim. There is one round per second.
	reclaimIdleRounds = 60
	reclaimIdleBytes  = 64 << 10
	reclaimBusyRounds = 120
	// reclaimDeadShare: one part in so many of the engine's size must be dead. So at most three bytes are rewritten for
	// each byte that was deleted.
	reclaimDeadShare = 4
	// reclaimTimeShare bounds the time spent on reclaiming to one part in so many.
	reclaimTimeShare = 4
	// reclaimCheckpoints is the minimum time between two checkpoints that are taken only to advance the discard
	// sequence. There may be several, because a reader can hold a sequence below the deletions.
	reclaimCheckpoints = 30 * time.Second
	// sampleSlack is how long the store may keep a sequence after the retention window has passed it, because it
	// samples sequences only once a second.
	sampleSlack = 3 * time.Second
	// deletedKeyBytes is about what a deleted record takes in the engine beside its key and value: its header and its
	// tombstone.
	deletedKeyBytes = 64
)

// reclaimer decides when the engine rewrites its files.
type reclaimer struct {
	garbage.Ledger
	lastAt atomic.Uint64 // the wall clock at the last deletion
	ended  atomic.Bool   // the engine has finished, and the ticker has not handled that yet

	// The fields from here on are accessed by the ticker only.

	running      bool
	applied      uint64 // bytes applied up to the last round
	idle         int    // consecutive rounds in which next to nothing was applied
	due          int    // rounds since there was enough to reclaim
	began        time.Duration
	notBefore    time.Duration // reclaiming does not begin before this time on the monotonic clock
	checkpointAt hlc.Timestamp
}

// deleted records the deletion of keys whose records had a total size of bytes. REQUIRES: the apply queue.
func (c *reclaimer) deleted(keys int, bytes uint64, seq ids.Seq, now hlc.Timestamp) {
	c.lastAt.Store(uint64(now))
	c.Deleted(seq, int64(keys)*deletedKeyBytes+int64(bytes))
}

// reclaimRecords returns the count of deleted bytes, for the frame of a checkpoint. Crash: deletions after the checkpoint
// are counted when they are replayed.
func (s *Store) reclaimRecords() []raftlog.StoreRecord {
	return []raftlog.StoreRecord{{Kind: storefmt.RecordGarbage, Value: s.reclaim.Encode()}}
}

// loadGarbage reads the count of the last checkpoint.
func (s *Store) loadGarbage() error {
	if records := s.log.StoreRecords(storefmt.RecordGarbage); len(records) > 0 {
		return s.reclaim.Decode(records[0].Value)
	}
	return nil
}

// reclaimDue drives the steps of reclaiming, once per round of housekeeping. REQUIRES: the ticker.
func (s *Store) reclaimDue(discard ids.Seq) {
	c := &s.reclaim
	applied := s.metrics.bytes.Load()
	c.idle++
	if applied-c.applied > reclaimIdleBytes {
		c.idle = 0
	}
	c.applied = applied
	dead, retained := c.Advance(discard)
	switch {
	case c.ended.Swap(false):
		now := s.opts.Monotonic()
		c.running, c.notBefore = false, now+(reclaimTimeShare-1)*(now-c.began)
		s.checkpoint(raftlog.Batch{}, nil) // so that a restart does not repeat the rewrite
	case c.running || s.opts.ReclaimKeys < 0:
	case s.worthReclaiming(dead):
		// An idle store waits until the discard sequence has passed all deletions, to reclaim all of the space at once.
		settled := c.idle >= reclaimIdleRounds && retained == 0
		c.due++
		if (settled || c.due >= reclaimBusyRounds) && s.opts.Monotonic() >= c.notBefore {
			c.running = true
			c.due = 0
			c.began = s.opts.Monotonic()
			s.exec.Go(QueueDisk, func() { s.rewriteEngine(dead) })
		}
	case c.idle >= reclaimIdleRounds && s.worthReclaiming(dead+retained):
		// Only an idle store needs this checkpoint. A busy store takes checkpoints anyway.
		now := s.clock.Wall()
		if now.Sub(hlc.Timestamp(c.lastAt.Load())) > s.affordedWindow()+sampleSlack && now.Sub(c.checkpointAt) > reclaimCheckpoints {
			c.checkpointAt = now
			s.checkpoint(raftlog.Batch{}, nil)
		}
	}
}

// worthReclaiming reports whether so many dead bytes justify rewriting the engine's files.
func (s *Store) worthReclaiming(dead int64) bool {
	return dead/deletedKeyBytes >= s.opts.ReclaimKeys && (s.opts.DiskNearlyFull() || dead >= engine.UncompressedSize(s.engine)/reclaimDeadShare)
}

// rewriteEngine frees the space of dead bytes. If the disk is too full to free all of it, they stay in the count, and a
// later round tries again with the room that this one has made.
func (s *Store) rewriteEngine(dead int64) {
	if s.stopped() {
		return
	}
	s.logger.Info("rewriting the engine's files to free the space of deleted records", "dead_bytes", dead)
	complete, err := true, error(nil)
	if e, ok := s.engine.(engine.Rewriter); ok {
		complete, err = e.Rewrite()
	} else {
		err = s.engine.Reclaim()
	}
	if err != nil {
		s.fatal(err)
		return
	}
	if complete {
		s.reclaim.Freed(dead)
	}
	s.reclaim.ended.Store(true)
}
