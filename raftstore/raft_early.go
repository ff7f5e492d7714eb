package raftstore

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/internal/ids"
)

// maxEarlyHeartbeats bounds earlyHeartbeats. When it is full it begins anew, because leaders repeat their heartbeats.
const maxEarlyHeartbeats = 16 << 10

// earlyHeartbeats has the last heartbeat of each range whose split this store has yet to apply. The new replica answers
// that heartbeat at once, and so gets its entries. To Raft, the message has merely been delayed.
//
// Each keyspace is split off the range that the previous one has left over. A follower that waited for a heartbeat after
// each split would follow such a chain more slowly than it can grow, and all its ranges would stay awake meanwhile.
type earlyHeartbeats struct {
	mu sync.Mutex
	of map[ids.RangeID]*raftpb.Message
}

func (e *earlyHeartbeats) keep(id ids.RangeID, m *raftpb.Message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.of == nil || len(e.of) >= maxEarlyHeartbeats {
		e.of = make(map[ids.RangeID]*raftpb.Message)
	}
	e.of[id] = m
}

// deliver gives a replica the heartbeat that has come before it, if there is one.
func (e *earlyHeartbeats) deliver(r *Replica) {
	e.mu.Lock()
	m := e.of[r.id]
	delete(e.of, r.id)
	e.mu.Unlock()
	if m != nil && m.GetTo() == uint64(r.self) {
		r.post(raftInput{message: m})
	}
}
