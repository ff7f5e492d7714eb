package raftstore

import (
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// A leaseholder that is cut off from the placement driver learns from its followers that its keyspace was dropped (rule
// L50). It notes that before Raft counts their responses, and so before it can acknowledge the entry that they confirm.

// droppedKeyspace returns the id of the keyspace in which a range begins, if that was dropped. Otherwise it returns 0.
func (s *Store) droppedKeyspace(start []byte) uint32 {
	if id, ok := keys.KeyspaceOf(start); ok && s.opts.Dropped != nil && s.opts.Dropped(id) {
		return uint32(id)
	}
	return 0
}

// refuseDropped returns an error for a request that writes to a keyspace which a follower has reported as dropped.
func (r *Replica) refuseDropped(req *locuspb.Request) error {
	dropped := r.dropped.Load()
	if dropped == 0 {
		return nil
	}
	id, _ := keys.KeyspaceOf(message.RoutingKey(req))
	writes := message.TakesIdempotency(req) && !req.GetCall().GetReadOnly() || req.GetLock() != nil
	if uint32(id) != dropped || !writes || req.GetWrite().GetDeleteSpan() {
		return nil
	}
	return &api.KeyspaceNotFoundError{Name: fmt.Sprintf("#%d", id)}
}

// unlessDropped replaces a successful response with an error if refuseDropped refuses its request by now. A client can
// repeat a write in a keyspace that has taken the name. Other commands may have had effects in further keyspaces.
func (r *Replica) unlessDropped(req *locuspb.Request, resp *locuspb.Response) *locuspb.Response {
	err := r.refuseDropped(req)
	if err == nil || resp.Error != nil {
		return resp
	}
	if req.GetWrite() == nil && req.GetLock() == nil {
		err = &api.AmbiguousError{Cause: err}
	}
	return &locuspb.Response{Error: api.ToProto(err)}
}
