package raftstore

import (
	"fmt"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// dropFence tells a leaseholder that is cut off from the placement driver that its keyspace was dropped (rule L50). A
// follower's report is noted before Raft counts its response, and so before the entry or the read that it confirms.
//
// A report lapses when the driver has answered a later heartbeat without the drop. "locus recover" can undo a drop, and
// the follower may hear of that after the leaseholder.
type dropFence struct {
	report atomic.Pointer[dropReport] // nil: no follower has reported a drop
}

type dropReport struct {
	keyspace ids.KeyspaceID
	current  func() bool // reports whether the report has not lapsed
}

// note records a follower's report.
func (f *dropFence) note(o *Options, keyspace ids.KeyspaceID) {
	later := o.DriverAnswers() + 2 // the next answer may be to a heartbeat from before the drop
	f.report.Store(&dropReport{keyspace, func() bool { return o.DriverAnswers() < later || o.Dropped(keyspace) }})
}

// droppedKeyspace returns the id of the keyspace in which a range begins, if that was dropped. Otherwise it returns 0.
func (o *Options) droppedKeyspace(start []byte) uint32 {
	if id, ok := keys.KeyspaceOf(start); ok && o.Dropped != nil && o.Dropped(id) {
		return uint32(id)
	}
	return 0
}

// checkKey returns an error if a follower has reported the keyspace of a key as dropped.
func (f *dropFence) checkKey(key []byte) error {
	dropped := f.report.Load()
	if dropped == nil || !dropped.current() {
		return nil
	}
	if id, _ := keys.KeyspaceOf(key); id != dropped.keyspace {
		return nil
	}
	return &api.KeyspaceNotFoundError{Name: fmt.Sprintf("#%d", dropped.keyspace)}
}

// check is checkKey for a request that reads or writes. It allows the deletion of the keyspace's data.
func (f *dropFence) check(req *locuspb.Request) error {
	if f.report.Load() == nil || req.GetWrite().GetDeleteSpan() {
		return nil
	}
	if !onlyReads(req) && !message.TakesIdempotency(req) && req.GetLock() == nil {
		return nil
	}
	return f.checkKey(message.RoutingKey(req))
}

func onlyReads(req *locuspb.Request) bool {
	if t := req.GetTask(); t != nil {
		return t.Action == locuspb.TaskRequest_GET || t.Action == locuspb.TaskRequest_LIST
	}
	return req.GetGet() != nil || req.GetScan() != nil || req.GetCall().GetReadOnly()
}

// filter replaces a successful response with an error if check refuses its request by now. A client can
// repeat a read or a write in a keyspace that has taken the name. Other commands may have had effects in further keyspaces.
func (f *dropFence) filter(req *locuspb.Request, resp *locuspb.Response) *locuspb.Response {
	err := f.check(req)
	if err == nil || resp.Error != nil {
		return resp
	}
	if !onlyReads(req) && req.GetWrite() == nil && req.GetLock() == nil {
		err = &api.AmbiguousError{Cause: err}
	}
	return &locuspb.Response{Error: api.ToProto(err)}
}
