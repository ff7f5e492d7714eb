package dispatch

import (
	"cmp"
	"context"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// admitWrite checks that a write touches one group only, and that its keys and values are within the limits.
func (d *Dispatcher) admitWrite(ctx context.Context, w *locuspb.WriteRequest, from Origin, wait bool) (ready bool, err error) {
	if w.GetDeleteSpan() {
		if from != FromNode {
			return false, api.ErrPermission
		}
		return true, nil
	}
	first := message.WriteKey(w)
	if first == nil {
		return false, &api.InvalidArgumentError{Reason: "the write has no key"}
	}
	l, ready, err := d.writable(ctx, first, wait)
	if err != nil || !ready {
		return false, err
	}
	if l.ID == kvclient.SystemKeyspace {
		if from != FromNode {
			return false, api.ErrPermission
		}
		// The system range is never split: all of its keys are one group for the nodes.
		return true, nil
	}
	if from != FromNode && d.c.Map.Own(l.ID) {
		return false, api.ErrPermission
	}
	group := l.GroupSpanOf(first)
	for _, m := range w.Mutations {
		if err := cmp.Or(checkKey(l, group, m.GetKey()), checkValue(m)); err != nil {
			return false, err
		}
	}
	for _, c := range w.Conditions {
		if err := checkKey(l, group, c.GetKey()); err != nil {
			return false, err
		}
	}
	if slices.ContainsFunc(w.Extra, func(m *locuspb.Mutation) bool { return !validExtra(l, m) }) {
		w.Extra = nil // the client sends them one by one, so that the error names the right record (rule B7)
	}
	return true, nil
}

// writable is layout for a request that may add data. It refuses a keyspace that is not in place yet (rule L45).
func (d *Dispatcher) writable(ctx context.Context, key []byte, wait bool) (l keys.Layout, ready bool, err error) {
	if l, ready, err = d.layout(ctx, key, wait); ready && d.c.Map.Unplaced(l.ID) {
		return l, false, &api.UnavailableError{Reason: "the keyspace has placement rules, and its replicas are not in place yet: see locus status"}
	}
	return l, ready, err
}

// checkValue checks the value and the time to live of a mutation.
func checkValue(m *locuspb.Mutation) error {
	if err := keys.CheckValue(m.GetValue()); err != nil {
		return err
	}
	if m.GetTtlMs() < 0 {
		return &api.InvalidArgumentError{Reason: "a time to live is negative"}
	}
	return nil
}

// validExtra reports whether a mutation is valid for a keyspace. It may be in any group.
func validExtra(l keys.Layout, m *locuspb.Mutation) bool {
	id, ok := keys.KeyspaceOf(m.GetKey())
	return ok && id == l.ID && l.CheckGlobalKey(m.GetKey()) == nil && checkValue(m) == nil
}

// checkKey checks one key of a write whose group is known.
func checkKey(l keys.Layout, group keys.Span, key []byte) error {
	if id, ok := keys.KeyspaceOf(key); ok && id != l.ID {
		return api.ErrNotOneGroup
	}
	if err := l.CheckGlobalKey(key); err != nil {
		return err
	}
	if !group.Contains(key) {
		return api.OutsideGroup(key[l.HeaderLen():], group.Start[l.HeaderLen():], l.Group)
	}
	return nil
}

// checkIdempotency checks the idempotency key of a request, if it has one.
func (d *Dispatcher) checkIdempotency(req *locuspb.Request) error {
	switch k := req.Idempotency; {
	case k == nil:
		return nil
	case len(k.Id) != idempotency.SumLen || len(k.Request) != idempotency.SumLen || k.UnboundId != nil || !message.TakesIdempotency(req):
		return &api.InvalidArgumentError{Reason: "the idempotency key is malformed, or the request is not a command"}
	}
	err := d.c.Gate.Refuse(version.Applications)
	if closed, ok := err.(*api.InvalidArgumentError); ok {
		closed.Reason = "the request has an idempotency key, and " + closed.Reason
	}
	return err
}

// errNoSession refuses a command without a session. If its answer were lost, the sender would repeat it, and without
// a session number it would take effect twice (rule I7).
var errNoSession = &api.InvalidArgumentError{Reason: "a command that writes needs a session"}
