// Package naming keeps a keyspace from being read as of a time at which its name meant another keyspace.
//
// The placement driver records when a keyspace got its name (placement/naming.go). A Guard refuses earlier timestamps.
// It also keeps the node from handing out such timestamps, because clients send them back, for example for the second
// page of a scan.
//
// Clients cannot do this by remembering the keyspace's ID, because a timestamp that is passed to another process
// carries no ID.
package naming

import (
	"bytes"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
)

// Ranges describes the replicas of a store.
type Ranges interface {
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
}

// Guard checks the timestamps of requests. It has no state of its own.
type Guard struct {
	Map    *clustermap.Map
	Clock  *hlc.Clock
	Ranges Ranges
}

// Check returns an error if the keyspace of a key can't be read as of ts. 0 stands for a timestamp that the caller is
// about to take from the clock.
func (g Guard) Check(key []byte, ts hlc.Timestamp) error {
	id, _ := keys.KeyspaceOf(key)
	return g.check(id, g.Map.NamedAt(id), ts)
}

// CheckAll is Check for a timestamp of all keyspaces that the caller is about to take from the clock.
func (g Guard) CheckAll() error { return g.check(0, g.Map.LastNamed(), 0) }

// Pending reports whether a keyspace is being renamed, so that some nodes may still serve the one that it replaces.
func (g Guard) Pending(id ids.KeyspaceID) bool { return g.Map.NamedAt(id) == placement.NamePending }

// Dormant reports whether a keyspace may be one that a restore has not given its name yet (rule Q7).
func (g Guard) Dormant(id ids.KeyspaceID) bool {
	return !g.Map.Gone(id) && (g.Map.NameOf(id) == "" || g.Map.Restoring(id) || g.Pending(id))
}

func (g Guard) check(id ids.KeyspaceID, named, ts hlc.Timestamp) error {
	switch {
	case named == 0:
		return nil
	case named == placement.NamePending:
		return &api.RetryError{Reason: "the keyspace is being renamed"}
	case ts != 0 && ts < named:
		return &api.TimestampUnavailableError{
			Timestamp: ts, Oldest: named, Reason: fmt.Sprintf("keyspace %q has been replaced or restored since then", g.Map.NameOf(id)),
		}
	case g.Clock.Last() < named:
		return g.Clock.Update(named)
	}
	return nil
}

// Admit checks a get, a scan or a request for changes that begins at key, and may raise its token. If it returns a
// request, the store must execute that one first: reads of the newest data report the timestamp of the range's last
// entry, so a range that has been idle since before the rename needs another entry.
func (g Guard) Admit(req *locuspb.Request, key []byte) (first *locuspb.Request, err error) {
	id, _ := keys.KeyspaceOf(key)
	named := g.Map.NamedAt(id)
	if named == 0 {
		return nil, nil
	}
	switch changes, level := req.GetChanges(), req.Consistency.GetLevel(); {
	case changes != nil && changes.Kind != locuspb.ChangesRequest_BEGIN:
		return nil, nil // a watch that has begun is bound to the keyspace's id
	case changes.GetFrom() != 0:
		return nil, g.check(id, named, hlc.Timestamp(changes.From))
	case level == locuspb.ConsistencyLevel_SNAPSHOT:
		return nil, g.check(id, named, hlc.Timestamp(req.Consistency.Timestamp))
	case level == locuspb.ConsistencyLevel_EVENTUAL:
		return nil, nil
	case level == locuspb.ConsistencyLevel_LINEARIZABLE && req.GetGet() != nil && named == placement.NamePending:
		// A get that reports its validity becomes part of a snapshot, so it has to wait for the rename (rules C15 and O18).
		if !req.GetGet().Validity {
			return nil, nil
		}
	}
	if err := g.check(id, named, 0); err != nil {
		return nil, err
	}
	if req.Consistency.GetLevel() == locuspb.ConsistencyLevel_BOUNDED_STALENESS {
		req.Token = max(req.Token, uint64(named))
		return nil, nil
	}
	return g.closing(req, key, named), nil
}

// closing returns a read that makes the range of a request close ts in its log; nil if it has. A snapshot read would
// not do, because the leaseholder may close its timestamp in memory.
func (g Guard) closing(req *locuspb.Request, key []byte, ts hlc.Timestamp) *locuspb.Request {
	r, ok := g.Ranges.Range(ids.RangeID(req.RangeId))
	if !ok || r.Closed >= ts {
		return nil
	}
	if start := r.Descriptor.Span.Start; bytes.Compare(key, start) < 0 {
		key = start
	}
	return &locuspb.Request{
		RangeId: req.RangeId, BoundsEpoch: req.BoundsEpoch, TimeoutMs: req.TimeoutMs, Token: uint64(ts),
		Consistency: &locuspb.Consistency{Level: locuspb.ConsistencyLevel_BOUNDED_STALENESS},
		Op:          &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}},
	}
}

// Store is a store whose snapshots, which range functions and queries read, are checked by a Guard.
type Store struct {
	*raftstore.Store
	Guard Guard
}

// OpenView is raftstore.Store.OpenView for a timestamp that the guard accepts.
func (s Store) OpenView(id ids.RangeID, boundsEpoch uint64, span keys.Span, ts hlc.Timestamp, done func(raftstore.View, error)) {
	if err := s.Guard.Check(span.Start, ts); err != nil {
		done(nil, err)
		return
	}
	s.Store.OpenView(id, boundsEpoch, span, ts, done)
}
