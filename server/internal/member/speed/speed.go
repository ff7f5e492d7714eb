// Package speed measures a node's round trips and the syncs of its Raft log, for the placement driver to find slow
// nodes.
package speed

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/locality"
)

// A round trip is reported for linkLifetime after it was measured, and the syncs for syncLifetime after the newest of
// them. The former is longer because the stores of a large cluster probe their peers in turn.
const linkLifetime, syncLifetime = 20 * time.Second, 8 * time.Second

// Meter collects the measurements of a node. The zero value is ready for concurrent use.
type Meter struct {
	Fault func() // if set, it is called in each sync; tests make a disk slow with it

	mu       sync.Mutex
	syncs    [3]time.Duration // the durations of the latest syncs, the newest first
	syncedAt time.Time
	links    map[ids.StoreID]link
}

// link has the round trips to one peer.
type link struct {
	at     time.Time     // when recent was measured
	recent time.Duration // the latest round trip
	usual  time.Duration // the shortest round trip since the peer has been in its place
	place  locality.Place
}

// RoundTrip records a round trip to a peer.
func (m *Meter) RoundTrip(peer ids.StoreID, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l, member := m.links[peer]; member {
		m.links[peer] = link{at: time.Now(), recent: took, usual: min(cmp.Or(l.usual, took), took), place: l.place}
	}
}

// Sync calls a function that syncs a file, and records how long it takes.
func (m *Meter) Sync(sync func() error) error {
	began := time.Now()
	if m.Fault != nil {
		m.Fault()
	}
	err := sync()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.syncs = [3]time.Duration{time.Since(began), m.syncs[0], m.syncs[1]}
	m.syncedAt = time.Now()
	return err
}

// Probe syncs a scratch file from time to time while a member is slow, until ctx ends. So the disks can be compared
// even if clients write nothing.
func (m *Meter) Probe(ctx context.Context, fs vfs.FS, name string, members func() []*locuspb.NodeInfo) {
	for range retry.Ticks(ctx, syncLifetime/4) {
		if slices.ContainsFunc(members(), func(n *locuspb.NodeInfo) bool { return n.Slow != "" && n.State != "dead" }) {
			// The error is ignored, because the Raft log reports a disk that fails.
			_ = m.Sync(func() error { return vfs.WriteFile(fs, name, []byte{0}) })
		}
	}
}

// Report returns the shortest of the latest three syncs, or 0 until there are three, and the round trips to the
// members. From then on, RoundTrip ignores all other peers.
func (m *Meter) Report(members []*locuspb.NodeInfo) *locuspb.NodeSpeed {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := &locuspb.NodeSpeed{}
	if time.Since(m.syncedAt) < syncLifetime {
		out.Sync = &locuspb.Latency{RecentUs: uint64(slices.Min(m.syncs[:]).Microseconds())}
	}

	earlier := m.links
	m.links = make(map[ids.StoreID]link, len(members))
	for _, n := range members {
		peer := ids.StoreID(n.StoreId)
		l := earlier[peer]
		if place := locality.PlaceOf(n); place != l.place { // measurements from another place do not apply
			l = link{place: place}
		}
		m.links[peer] = l
		if time.Since(l.at) < linkLifetime {
			out.RoundTrips = append(out.RoundTrips, &locuspb.Latency{
				StoreId:  n.StoreId,
				RecentUs: uint64(l.recent.Microseconds()),
				UsualUs:  uint64(l.usual.Microseconds()),
			})
		}
	}
	return out
}
