package raftstore

import (
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// SessionWindow is the time from a command's first_attempt to the last moment at which it may be evaluated (rule B2). A
// client that allows a command less time sends a first_attempt in the past.
const SessionWindow = session.Window

// maxReleased bounds the released sessions of a range that are not deleted yet. Further releases are ignored: a session
// ends by itself when the last of its commands has expired.
const maxReleased = 4096

// surveyEvery is the minimum time between two computations of session.Table.CrowdedUntil, each of which takes some
// milliseconds.
const surveyEvery = time.Second

// release says that a client has closed and does not need the results of a session any more.
type release struct {
	id session.ID
	// floor is higher than all numbers of the session.
	floor uint64
	// ended: no copy of any of the session's commands is on its way, so the session can be deleted at once. Otherwise
	// only its results are deleted. The session remains until it ends, so that its floor refuses copies that arrive
	// late.
	ended bool
}

// ReleaseSessions executes a ReleaseSessionsRequest, which a client sends to a range when it closes. It calls done
// before it returns.
func (s *Store) ReleaseSessions(req *locuspb.Request, done func(*locuspb.Response)) {
	done(&locuspb.Response{Id: req.Id, Error: api.ToProto(s.releaseSessions(req))})
}

func (s *Store) releaseSessions(req *locuspb.Request) error {
	r := s.replica(ids.RangeID(req.RangeId))
	if r == nil || s.stopped() {
		return &api.RangeNotFoundError{Range: ids.RangeID(req.RangeId)}
	}
	st := r.snapshot()
	if err := r.checkCommand(&st, req.BoundsEpoch); err != nil {
		return err
	}
	said := req.GetReleaseSessions().GetSessions()
	sessions := make([]release, 0, min(len(said), maxReleased))
	for _, s := range said[:min(len(said), maxReleased)] {
		if len(s.GetId()) == len(session.ID{}) {
			sessions = append(sessions, release{session.ID(s.Id), s.Floor, s.Ended})
		}
	}
	if !r.seq.release(sessions) {
		return r.notLeaseholder()
	}
	return nil
}

// release queues sessions for deletion; it returns false if this replica is not the leaseholder. It proposes no entry,
// so it does not wake a quiesced range. The next entry that writes anything carries the deletions, and until then the
// sessions count in the table (rule B4). If leadership changes before, the releases are lost.
func (q *sequencer) release(sessions []release) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.mu.open {
		return false
	}
	for _, r := range sessions {
		q.mu.released.add(r)
	}
	return true
}

// releases are releases in the order in which they came. Those of one session are merged.
type releases struct {
	queue []release
	taken int                // how many have left the queue
	place map[session.ID]int // of each session in the queue, counted from when the queue was last empty
}

func (q *releases) add(r release) {
	if i, ok := q.place[r.id]; ok {
		o := &q.queue[i-q.taken]
		invariant.Check(o.id == r.id, "a release would change another session (B2)")
		o.floor, o.ended = max(o.floor, r.floor), o.ended || r.ended
		return
	}
	if len(q.queue) == maxReleased {
		return
	}
	if q.place == nil {
		q.place = make(map[session.ID]int)
	}
	q.place[r.id] = q.taken + len(q.queue)
	q.queue = append(q.queue, r)
}

// take removes and returns up to most releases.
func (q *releases) take(most int) []release {
	n := min(max(most, 0), len(q.queue))
	out := q.queue[:n:n]
	for _, r := range out {
		delete(q.place, r.id)
	}
	if len(q.place) != len(q.queue)-n {
		invariant.Fail("%d releases are queued, and %d are indexed (B4)", len(q.queue)-n, len(q.place))
	}
	q.taken += n
	if q.queue = q.queue[n:]; len(q.queue) == 0 {
		*q = releases{}
	}
	return out
}

// takeReleased removes and returns up to most queued releases, the oldest first.
func (q *sequencer) takeReleased(most int) []release {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.released.take(most)
}

// loadSessions reads a range's session table as of seq.
func (s *Store) loadSessions(id ids.RangeID, seq ids.Seq) (*session.Table, error) {
	limits := session.Limits{Bytes: s.opts.MaxSessionBytes, MaxOffset: s.clock.MaxOffset()}
	return session.Load(s.engine, storefmt.LocalSpan(id, storefmt.SuffixSession), seq, s.clock.Now(), limits)
}

// crowded reports whether the session table is about half full or fuller. It reads the clock only if it may be.
func (q *sequencer) crowded() bool {
	until := q.crowdedUntil.Load()
	return until != 0 && uint64(q.r.store.clock.Hint()) < until
}

// publish makes the usage of the session table visible to RangeInfo, after a batch at ts.
func (q *sequencer) publish(ts hlc.Timestamp) {
	t := q.sessions
	q.filled.Store(uint32(1000 * t.Full()))
	switch {
	case !t.NearlyCrowded():
		q.crowdedUntil.Store(0)
	case ts > q.surveyed.Add(surveyEvery):
		q.surveyed = ts
		q.crowdedUntil.Store(uint64(t.CrowdedUntil()))
	}
}
