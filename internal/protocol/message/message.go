package message

import (
	"bytes"
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/txn"
)

// Layout returns the layout that a keyspace's record describes.
func Layout(ks *locuspb.Keyspace) keys.Layout {
	g := ks.GetGroup()
	return keys.Layout{
		ID:        ids.KeyspaceID(ks.GetId()),
		Partition: keys.Partition(ks.GetPartition()),
		Group: keys.GroupRule{
			Delimiter: byte(g.GetDelimiter()), Depth: int(g.GetDepth()), Length: int(g.GetLength()), Elements: int(g.GetElements()),
		},
	}
}

// RoutingKey is the key whose range a request goes to, at its first attempt and at every retry (rule B5). It is nil for
// a request that touches no key.
func RoutingKey(req *locuspb.Request) []byte {
	switch op := req.GetOp().(type) {
	case *locuspb.Request_Get:
		return op.Get.GetKey()
	case *locuspb.Request_Scan:
		return op.Scan.GetSpan().GetStart()
	case *locuspb.Request_Call:
		return op.Call.GetKey()
	case *locuspb.Request_Write:
		return WriteKey(op.Write)
	case *locuspb.Request_Task:
		return op.Task.GetKey()
	case *locuspb.Request_Deliver:
		return op.Deliver.GetKey()
	case *locuspb.Request_Settle:
		return op.Settle.GetKey()
	case *locuspb.Request_Changes:
		return op.Changes.GetSpan().GetStart()
	case *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends:
		return Anchor(Transaction(req))
	case *locuspb.Request_Procedure:
		return op.Procedure.GetKey()
	case *locuspb.Request_Reservation:
		if reserved := op.Reservation.GetKeys(); len(reserved) > 0 {
			return reserved[0]
		}
	case *locuspb.Request_Lock:
		return op.Lock.GetKey()
	case *locuspb.Request_Advance:
		return op.Advance.GetKey()
	case *locuspb.Request_Unlock:
		return op.Unlock.GetKey()
	}
	return nil
}

// Transaction returns the transaction of a request, whichever of the operations for them it has; nil if it has none.
func Transaction(req *locuspb.Request) *locuspb.TransactRequest {
	return cmp.Or(req.GetTransact(), req.GetTransactAdds(), req.GetTransactSends())
}

// Anchor is the RoutingKey of a transaction. The log of its range decides whether the transaction commits.
func Anchor(t *locuspb.TransactRequest) []byte {
	switch {
	case len(t.GetAnchor()) > 0:
		return t.Anchor
	case len(t.GetMutations()) > 0:
		return t.Mutations[0].GetKey()
	case len(t.GetAdds()) > 0:
		return t.Adds[0].GetKey()
	case len(t.GetMessages()) > 0:
		return t.Messages[0].GetKey()
	}
	return t.GetCall().GetKey()
}

// ReadOf returns what a commit says of a get that has found a record with a timestamp. digest is that of the response.
// The timestamp of a proposed record proves nothing, so it is replaced by one that no node accepts (rule T30).
func ReadOf(key []byte, timestamp uint64, digest []byte) *locuspb.Read {
	if len(digest) > 0 {
		timestamp = math.MaxUint64
	}
	return &locuspb.Read{Key: key, Timestamp: timestamp, Digest: digest}
}

// Call returns the call of a function that a request has, on one group or on the keys of a transaction; nil if it has none.
func Call(req *locuspb.Request) *locuspb.CallRequest {
	if t := req.GetTransact(); t != nil {
		return t.Call
	}
	return req.GetCall()
}

// TakesIdempotency reports whether a request is a client's command that may write, and so can have an idempotency key.
func TakesIdempotency(req *locuspb.Request) bool {
	switch op := req.GetOp().(type) {
	case *locuspb.Request_Write, *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends:
		return true
	case *locuspb.Request_Call:
		return len(op.Call.GetKey()) > 0 && !op.Call.DryRun
	case *locuspb.Request_Procedure:
		return !op.Procedure.GetDryRun()
	case *locuspb.Request_Task:
		return op.Task.GetAction() != locuspb.TaskRequest_GET && op.Task.GetAction() != locuspb.TaskRequest_LIST
	}
	return false
}

// Of converts a message of a transaction, whose key has this global form. It copies the argument.
func Of(m txn.Message, global []byte) *locuspb.Message {
	codec := locuspb.Codec_JSON
	if m.Raw {
		codec = locuspb.Codec_RAW
	}
	return &locuspb.Message{
		Key: global, Function: m.Function, Argument: bytes.Clone(m.Argument), Codec: uint32(codec),
		Later: m.Later, DelayMs: max(m.Delay.Milliseconds(), 0), Task: m.Task, Cancel: m.Cancel,
	}
}

// CheckLater refuses a later call of a function outside an app, which a node of an earlier release would run at once.
func CheckLater(m *locuspb.Message) error {
	if m.Later && !strings.Contains(m.Function, ":") {
		return &api.InvalidArgumentError{Reason: "only a procedure of an app can get a later call from a transaction"}
	} else if !m.Later && m.DelayMs != 0 {
		return &api.InvalidArgumentError{Reason: "a message with a Delay must also have Later"}
	}
	return nil
}

// WriteKey is the RoutingKey of a write.
func WriteKey(w *locuspb.WriteRequest) []byte {
	switch {
	case w.GetDeleteSpan():
		return w.GetSpan().GetStart()
	case len(w.GetMutations()) > 0:
		return w.Mutations[0].GetKey()
	case len(w.GetConditions()) > 0:
		return w.Conditions[0].GetKey()
	}
	return nil
}

// Retryable says whether an error may go away when the request is routed anew and sent again, perhaps to another node.
// The caller has to know whether the request may be sent again: a command without a session may not.
func Retryable(err error) bool {
	switch api.CodeOf(err) {
	case api.CodeRangeNotFound, api.CodeEpochMismatch, api.CodeNotLeaseholder, api.CodeRetry, api.CodeUnavailable, api.CodeOverloaded:
		return true
	}
	return false
}

// Wait returns how long a leaseholder may hold back the answer to a request, because there is nothing new to say; 0 for
// most requests.
func Wait(req *locuspb.Request) time.Duration {
	var ms int64
	switch op := req.GetOp().(type) {
	case *locuspb.Request_Task:
		if op.Task.GetAction() == locuspb.TaskRequest_GET {
			ms = op.Task.GetWaitMs()
		}
	case *locuspb.Request_Changes:
		if op.Changes.GetKind() == locuspb.ChangesRequest_CHANGES && op.Changes.GetUpTo() == 0 {
			ms = op.Changes.GetWaitMs()
		}
	}
	return time.Duration(min(max(ms, 0), MaxWait.Milliseconds())) * time.Millisecond
}

// MaxWait bounds Wait, and so how long a request stays parked whose client has gone.
const MaxWait = 30 * time.Second
