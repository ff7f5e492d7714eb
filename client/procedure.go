package client

import (
	"bytes"
	"context"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/txn"
)

// Home is the target of a call to a procedure or view. Keyspace.Home makes it.
type Home struct {
	ks  *Keyspace
	key []byte
}

// Home returns a target on which Func.Call runs a procedure: a function that is a whole transaction, over any keys of
// the keyspaces that it declares. The leaseholder of key runs the procedure, repeats it after conflicts, and commits it
// exactly once. The key need not exist, and the best choice is the busiest key that the procedure writes. Calls with
// the same RequestID must have the same home. A view can have a home too, and is fastest if it reads only that range.
//
// In addition to the errors of other calls, a procedure can fail with *ConflictError. It needs cluster version 8.
func (k *Keyspace) Home(key []byte) Home { return Home{k, bytes.Clone(key)} }

func (h Home) target() (*DB, *Keyspace, []byte) { return Key(h).target() }

func isHome(t Target) bool {
	switch t.(type) {
	case Home, *Home:
		return true
	}
	return false
}

// call runs a procedure.
func (h Home) call(ctx context.Context, req *locuspb.CallRequest, id *RequestID) (*locuspb.Response, error) {
	if req.Optimistic {
		return nil, &InvalidArgumentError{Reason: "a procedure does not take Optimistic"}
	}
	var (
		db      = h.ks.db
		resp    *locuspb.Response
		outcome error
	)
	err := h.ks.withLayout(ctx, func(l *keys.Layout) error {
		resp, outcome = db.run(ctx, nil, &locuspb.Request{Op: &locuspb.Request_Procedure{Procedure: &locuspb.CallRequest{
			Key: l.Encode(h.key), Function: req.Function, Version: req.Version, Argument: req.Argument, Codec: req.Codec,
			DryRun: req.DryRun, ReadOnly: req.ReadOnly,
		}}}, id)
		h.ks.invalidateLayout(outcome)
		// Any other missing keyspace is one that the procedure has used, and no reason to look up the home again.
		if e, ok := outcome.(*KeyspaceNotFoundError); ok && e.Name == nameOnNodes(l.ID) {
			return public(e, h.ks)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	db.contention.conflicts.Add(uint64(resp.GetCall().GetConflicts()))
	return resp, db.publicConflict(ctx, outcome)
}

// addEffects adds what the dry run of a procedure would do.
func (r *Result[Out]) addEffects(effects []*locuspb.Effect) {
	for _, e := range effects {
		if m := e.Message; m != nil {
			r.Messages = append(r.Messages, txn.Message{
				Keyspace: e.Keyspace, Key: m.Key, Function: m.Function, Argument: m.Argument, Raw: locuspb.Codec(m.Codec) == locuspb.Codec_RAW,
			})
		} else {
			r.Writes = append(r.Writes, plannedWrite(e.Keyspace, e.Write.GetKey(), e.Write))
		}
	}
}

// nameOnNodes is how the errors of nodes name a keyspace.
func nameOnNodes(id ids.KeyspaceID) string { return fmt.Sprintf("#%d", uint32(id)) }

// publicConflict converts the error with which a node gives up a call because of contention, and returns others as they
// are. This DB may never have used the keyspace of the key. If it cannot be looked up, the key stays a global key.
func (db *DB) publicConflict(ctx context.Context, err error) error {
	e, ok := err.(*api.ConflictError)
	if !ok {
		return err
	}
	db.contention.conflicts.Add(1)
	out := &ConflictError{Key: e.Key, Cause: &DeadlineError{Reason: tooLateToCommit}}
	id, _ := keys.KeyspaceOf(e.Key)
	list, _ := db.listKeyspaces(ctx)
	for _, k := range list.GetKeyspaces() {
		if l := message.Layout(k); l.ID == id {
			out.Keyspace, out.Key = k.GetName(), e.Key[min(len(e.Key), l.HeaderLen()):]
		}
	}
	return out
}
