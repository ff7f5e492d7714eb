package raftstore

import (
	"sync/atomic"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// restart is the part of recovery that follows Open. It keeps a store that crashes often from accumulating work:
//
//  1. When the logs are replayed, a checkpoint ensures that the next recovery does not undo and replay the same entries.
//  2. When the cluster's holds and the triggers' frontiers are known too, garbage collection resumes from the samples
//     that the previous process saved (surveyFrontiersDue).
//
// All fields but holdsKnown belong to the ticker.
type restart struct {
	replaying []replay
	// unsaved is set until the checkpoint of step 1 is requested, if recovery changes the engine at all.
	unsaved    bool
	holdsKnown atomic.Bool
	resumed    bool // step 2 has begun
}

// replay is a range and the commit index that its log had when the store was opened.
type replay struct {
	id     ids.RangeID
	commit ids.Index
}

// beginReplay notes what the ranges have to replay, including the children of splits that were undone. undone says
// whether the engine was taken back. REQUIRES: no replica has started.
func (s *Store) beginReplay(undone bool) {
	for _, id := range s.log.Groups() {
		g, _ := s.log.Group(id)
		if p := (replay{id, ids.Index(g.HardState.GetCommit())}); !s.replayed(p) {
			s.restart.replaying = append(s.restart.replaying, p)
		}
	}
	s.restart.unsaved = undone || len(s.restart.replaying) > 0
}

// replayed reports whether a range has nothing left to replay.
func (s *Store) replayed(p replay) bool {
	s.mu.RLock()
	r := s.mu.replicas[p.id]
	child, dormant := s.mu.dormant[p.id]
	s.mu.RUnlock()
	if r == nil {
		return !dormant || s.replayed(replay{child.ParentRange, child.ParentIndex})
	}
	st := r.snapshot()
	return st.gone || st.desc == nil || st.applied.Index >= p.commit
}

// tickReplay takes a checkpoint when the replay has ended.
func (s *Store) tickReplay() {
	c := &s.restart
	for len(c.replaying) > 0 && s.replayed(c.replaying[0]) {
		c.replaying = c.replaying[1:]
	}
	if c.unsaved && len(c.replaying) == 0 {
		c.unsaved = false
		s.checkpoint(raftlog.Batch{}, nil)
	}
}

// mayResume reports whether garbage collection waits only for a survey of the frontiers.
func (c *restart) mayResume() bool { return !c.resumed && !c.unsaved && c.holdsKnown.Load() }
