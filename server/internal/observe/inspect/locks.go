package inspect

import (
	"bytes"
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

const (
	// OldTransactionAge is when a transaction is reported: it takes milliseconds, and a failover some seconds.
	OldTransactionAge = 10 * time.Second
	// oldTransactionsPeriod is the time between two searches for them, and maxOldTransactions bounds those in a heartbeat.
	oldTransactionsPeriod = 2 * time.Second
	maxOldTransactions    = 100
	// explainedLocks bounds the locks in the explanation of a range, and its messages. explainedKeys bounds the keys of each.
	explainedLocks = 20
	explainedKeys  = 5
	// rangeLocksWait is how long an explanation waits for the replicas. A client waits three seconds for one node.
	rangeLocksWait = time.Second
)

// FindOldTransactions keeps OldTransactions up to date, until ctx ends. Heartbeats only read the result, so they never wait for
// the engine.
func (s *Service) FindOldTransactions(ctx context.Context) {
	for range retry.Ticks(ctx, oldTransactionsPeriod) {
		found, _ := placement.Await(ctx, func(done func([]raftstore.OldTransaction, error)) { // fails only when ctx has ended
			s.Store.OldTransactions(OldTransactionAge, maxOldTransactions+1, func(found []raftstore.OldTransaction) { done(found, nil) })
		})
		old := summarizeOld(found)
		switch before := s.oldTransactions.Swap(old); {
		case before == nil && old != nil:
			s.Log.Warn("transactions are stuck and keep keys locked: see locus range explain", "ranges", old.Ranges)
		case before != nil && old == nil && ctx.Err() == nil:
			s.Log.Info("no range that is led here has an old transaction any more")
		}
	}
}

// OldTransactions returns the latest result of FindOldTransactions, which is nil if there are none.
func (s *Service) OldTransactions() *locuspb.OldTransactions { return s.oldTransactions.Load() }

func summarizeOld(found []raftstore.OldTransaction) *locuspb.OldTransactions {
	if len(found) == 0 {
		return nil
	}
	out := &locuspb.OldTransactions{More: len(found) > maxOldTransactions}
	for _, t := range found[:min(len(found), maxOldTransactions)] {
		out.Attempts, out.Ranges = append(out.Attempts, t.Attempt), append(out.Ranges, uint64(t.Range))
	}
	slices.SortFunc(out.Attempts, bytes.Compare)
	slices.Sort(out.Ranges)
	out.Attempts, out.Ranges = slices.CompactFunc(out.Attempts, bytes.Equal), slices.Compact(out.Ranges)
	return out
}

// LocksOf asks the replicas of a range for its locks, and prefers the leaseholder's answer. Others may lag, but they also answer if
// the range has lost its majority. It returns nil if none has answered in time.
func (s *Service) LocksOf(ctx context.Context, route *locuspb.Route, nodes []*locuspb.NodeInfo) (best *locuspb.RangeLocksResponse) {
	ctx, cancel := context.WithTimeout(ctx, rangeLocksWait)
	defer cancel()
	req := &locuspb.RangeLocksRequest{RangeId: route.GetDescriptor_().GetRangeId()}
	answers := make(chan *locuspb.RangeLocksResponse, len(nodes))
	for _, node := range nodes {
		go func() { // ends with ctx
			var resp *locuspb.RangeLocksResponse // nil: no answer
			if store := ids.StoreID(node.StoreId); store == s.Ident.StoreID {
				resp, _ = s.RangeLocks(ctx, req)
			} else {
				resp, _ = heartbeat.AskStore(ctx, s.Finder, store, func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.RangeLocksResponse, error) {
					return locuspb.NewNodeClient(conn).RangeLocks(ctx, req)
				})
			}
			answers <- resp
		}()
	}
	for range nodes {
		if resp := <-answers; resp != nil && (best == nil || resp.StoreId == route.LeaseholderStore) {
			best = resp
			if resp.StoreId == route.LeaseholderStore || route.LeaseholderStore == 0 {
				cancel()
			}
		}
	}
	return best
}

// RangeLocks lists the locks of this node's replica of a range.
func (s *Service) RangeLocks(ctx context.Context, req *locuspb.RangeLocksRequest) (*locuspb.RangeLocksResponse, error) {
	l, err := placement.Await(ctx, func(done func(raftstore.RangeLocks, error)) {
		s.Store.RangeLocks(ids.RangeID(req.RangeId), explainedLocks, done)
	})
	if err != nil {
		return nil, err
	}
	resp := &locuspb.RangeLocksResponse{
		StoreId: uint64(s.Ident.StoreID), LockCount: uint64(l.LockCount), UndeliveredCount: uint64(l.UndeliveredCount),
	}
	for _, p := range l.Locks {
		resp.Locks = append(resp.Locks, s.describePart(p))
	}
	for _, p := range l.Undelivered {
		resp.Undelivered = append(resp.Undelivered, s.describePart(p))
	}
	return resp, nil
}

// LogLostWrites logs the keys that a lock with a lost anchor has held for writing.
func (s *Service) LogLostWrites(lock []byte) {
	for _, p := range s.Store.LocksWithID(lock) {
		names := lists.Map(p.Writes[:min(len(p.Writes), explainedKeys)], func(key []byte) string { return NameKey(s.Map, key) })
		if len(names) > 0 {
			s.Log.Warn("a lock is released without applying its transaction's writes, because the anchor's range is permanently lost; other ranges may have applied theirs",
				"transaction", hex.EncodeToString(p.Attempt), "writes", len(p.Writes), "keys", strings.Join(names, ", "))
		}
	}
}

// NameKey returns a global key as users know it, for a message.
func NameKey(m *clustermap.Map, key []byte) string {
	k := describeKey(m, key)
	return api.Quote(k.Key) + " of " + k.Keyspace
}

// describePart names a part's ranges and its first keys as users know them.
func (s *Service) describePart(p raftstore.TransactionPart) *locuspb.TransactionPart {
	rangeOf := func(key []byte) uint64 {
		if piece, ok := s.Map.Locate(key); ok && !piece.Hole() {
			return uint64(piece.Route.Descriptor.ID)
		}
		return 0
	}
	out := &locuspb.TransactionPart{
		Attempt: p.Attempt, AgeMs: p.Age.Milliseconds(), Anchor: describeKey(s.Map, p.Anchor), AnchorRange: rangeOf(p.Anchor),
		ParticipantRange: rangeOf(p.First), KeyCount: uint64(len(p.Writes) + len(p.Reads)),
	}
	for _, key := range p.Writes[:min(len(p.Writes), explainedKeys)] {
		out.Keys = append(out.Keys, describeKey(s.Map, key))
	}
	for _, span := range p.Reads[:min(len(p.Reads), explainedKeys-len(out.Keys))] {
		k := describeKey(s.Map, span.Start)
		if k.Shared, k.Span = true, !bytes.Equal(span.End, keys.KeySpan(span.Start).End); k.Span {
			if end := describeKey(s.Map, span.End); end.Keyspace == k.Keyspace {
				k.End = end.Key
			}
		}
		out.Keys = append(out.Keys, k)
	}
	return out
}

func describeKey(m *clustermap.Map, global []byte) *locuspb.TransactionKey {
	keyspace, key, _ := UserKey(m, global) // the bound of a span may have no user's key
	if keyspace == "" {
		key = global
	}
	return &locuspb.TransactionKey{Keyspace: keyspace, Key: key}
}

// UserKey returns the keyspace and the user's key for a global key.
func UserKey(m *clustermap.Map, global []byte) (keyspace string, key []byte, ok bool) {
	id, ok := keys.KeyspaceOf(global)
	if !ok {
		return "", nil, false
	}
	layout, ok := m.Layout(id)
	if !ok {
		return "", nil, false
	}
	key, err := layout.Decode(global)
	return m.NameOf(id), key, err == nil
}
