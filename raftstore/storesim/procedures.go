package storesim

import (
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/testutil/ophistory"
	"github.com/locuskv/locus/raftstore"
)

// listProcedure runs at home (rule T28). It returns the list at its second key, and appends its argument to the list at
// its home key.
type listProcedure struct{ call *locuspb.CallRequest }

// Run swallows errors, as a careless procedure would.
func (p listProcedure) Run(home *raftstore.Home) (*locuspb.CallResponse, error) {
	result := &locuspb.CallResponse{}
	_ = home.Scan(keys.KeySpan(p.call.Keys[0]), p.call.Argument[1]%2 == 0, func(_, value []byte) bool {
		result.Result = slices.Clone(value)
		return true
	})
	old, _, _ := home.Get(p.call.Key)
	_ = home.Write(&locuspb.Mutation{Key: p.call.Key, Value: slices.Concat(old, p.call.Argument)})
	return result, nil
}

// storingDeparture stands for the transaction loop: if a run leaves its home, it commits a conflict as the call's outcome.
// Another copy of the request may stay at home, and only one of the two may count.
func (n *Node) storingDeparture(req *locuspb.Request, done func(*locuspb.Response)) func(*locuspb.Response) {
	store := n.Store
	return func(resp *locuspb.Response) {
		if !raftstore.LeftHome(resp) {
			done(resp)
			return
		}
		n.c.Stats.ProceduresLeft++
		outcome := &locuspb.Outcome{Error: api.ToProto(&api.ConflictError{Key: req.GetProcedure().Key})}
		store.Do(&locuspb.Request{
			Id: req.Id, RangeId: req.RangeId, BoundsEpoch: req.BoundsEpoch, Session: req.Session, Token: req.Token,
			Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{Anchor: req.GetProcedure().Key, Outcome: outcome}},
		}, done)
	}
}

// callProcedure calls listProcedure on a list and itself or its neighbor, which is often in the same range.
func (t *teller) callProcedure() {
	w := t.r.c.W
	began, i := w.Now(), w.Rand.IntN(len(t.lists))
	home, other := t.lists[i], t.lists[(i+w.Rand.IntN(2))%len(t.lists)]
	n, encoded := t.newNumber()
	call := &locuspb.CallRequest{Function: appendNumber, Key: home, Keys: [][]byte{other}, Argument: encoded}
	t.cl.submit(clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Procedure{Procedure: call}}}, func(d clientcore.Done) {
		steps, outcome := []ophistory.Step{{Key: string(home), Append: n}}, ophistory.Indeterminate
		if d.Err == nil {
			t.r.c.Stats.ProceduresAtHome++
			read := ophistory.Step{Key: string(other), List: listOf(d.Response.GetCall().GetResult())}
			steps, outcome = slices.Insert(steps, 0, read), ophistory.Committed
			t.committed(hlc.Timestamp(d.Response.Timestamp), [][]byte{home})
		} else if api.CodeOf(d.Err) == api.CodeConflict {
			outcome = ophistory.Aborted
		}
		t.record(began, steps, outcome)
		t.rest()
	})
}
