package auth

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement"
)

// records is a system keyspace whose writes can be delayed.
type records struct {
	values  map[string][]byte
	delay   bool
	delayed *locuspb.WriteRequest
}

func newRecords() *records { return &records{values: map[string][]byte{"term": {1}}} }

func (r *records) Scan(_ context.Context, span keys.Span) (out []placement.Record, _ error) {
	for key, value := range r.values {
		if span.Contains([]byte(key)) {
			out = append(out, placement.Record{Key: []byte(key), Value: value})
		}
	}
	slices.SortFunc(out, func(a, b placement.Record) int { return bytes.Compare(a.Key, b.Key) })
	return out, nil
}

func (r *records) Write(_ context.Context, _ []byte, w *locuspb.WriteRequest) (bool, error) {
	if r.delay {
		r.delay, r.delayed = false, w
		return false, &api.AmbiguousError{Cause: errors.New("timeout")}
	}
	for _, c := range w.Conditions {
		if v, ok := r.values[string(c.Key)]; ok != (c.Kind == locuspb.Condition_VALUE) || !bytes.Equal(v, c.Value) {
			return false, &api.ConditionError{Key: c.Key}
		}
	}
	for _, m := range w.Mutations {
		if err := keys.CheckValue(m.Value); err != nil {
			return false, err
		}
		r.values[string(m.Key)] = m.Value
		if m.Delete {
			delete(r.values, string(m.Key))
		}
	}
	return false, nil
}

// driver is the placement driver of a term, with one node that is dead.
type driver byte

func (d driver) TermCondition() (*locuspb.Condition, error) {
	return &locuspb.Condition{Key: []byte("term"), Kind: locuspb.Condition_VALUE, Value: []byte{byte(d)}}, nil
}

func (driver) Nodes() ([]*locuspb.NodeInfo, error) {
	return []*locuspb.NodeInfo{{StoreId: 3, State: "dead"}, {StoreId: 4, State: "left"}}, nil
}

func newKeeper(t *testing.T, r *records) *Keeper {
	return NewKeeper(KeeperConfig{
		Gate:    new(version.Gate),
		Records: r, Local: open(t, testConfig(t), nil), Now: func() hlc.Timestamp { return hlc.FromTime(epoch) }, AskForHeartbeats: func() {},
	})
}

func TestChangesTakeEffectOnce(t *testing.T) {
	k, first := newKeeper(t, newRecords()), request(create("alice"))
	resp, err := k.Change(t.Context(), driver(1), first)
	require.NoError(t, err)
	require.Equal(t, []uint64{3}, resp.Pending)
	_, err = k.Change(t.Context(), driver(1), request(remove("alice")))
	require.NoError(t, err)
	_, err = k.Change(t.Context(), driver(1), first)
	require.NoError(t, err)
	p, err := k.Policy(t.Context(), driver(1))
	require.NoError(t, err)
	require.Nil(t, p.User("alice"))

	_, err = k.Change(t.Context(), driver(1), request(enable("root")))
	require.ErrorContains(t, err, "check s3")
}

func TestReplacedDriverChangesNothing(t *testing.T) {
	r := newRecords()
	k := newKeeper(t, r)
	_, err := k.Policy(t.Context(), driver(1))
	require.NoError(t, err)
	r.values["term"] = []byte{2}
	_, err = k.Change(t.Context(), driver(1), request(create("alice")))
	require.ErrorAs(t, err, new(*api.NotDriverError))
	require.Len(t, r.values, 1)
}

// If the write arrived after the records were read again, the nodes would never learn of it.
func TestWriteThatTimedOutCannotArriveLater(t *testing.T) {
	r := newRecords()
	k := newKeeper(t, r)
	r.delay = true
	_, err := k.Change(t.Context(), driver(1), request(create("alice")))
	require.ErrorAs(t, err, new(*api.AmbiguousError))
	p, err := k.Policy(t.Context(), driver(1))
	require.NoError(t, err)
	require.Nil(t, p.User("alice"))
	_, err = r.Write(t.Context(), nil, r.delayed)
	require.ErrorAs(t, err, new(*api.ConditionError))
}

func TestU14RecoveryBringsNoUserBack(t *testing.T) {
	r := newRecords()
	k := newKeeper(t, r)
	_, err := k.Change(t.Context(), driver(1), request(create("alice")))
	require.NoError(t, err)
	p, err := k.Policy(t.Context(), driver(1))
	require.NoError(t, err)
	_, err = k.Local.Apply(changed(t, p, remove("alice")).Encoded()) // committed on replicas that were then lost
	require.NoError(t, err)

	r.values["term"] = []byte{2}
	_, err = k.Change(t.Context(), driver(2), request(create("bob")))
	require.NoError(t, err)
	p, err = newKeeper(t, r).Policy(t.Context(), driver(2))
	require.NoError(t, err)
	require.Nil(t, p.User("alice"))
	require.NotNil(t, p.User("bob"))
}

// A policy was one value, so half of the documented size fitted.
func TestAPolicyOfAMebibyte(t *testing.T) {
	r := newRecords()
	k, large := newKeeper(t, r), request(create("u"))
	for i := range 250 {
		g := api.Grant{Permission: api.PermissionRead, Keyspace: "k", Prefix: bytes.Repeat([]byte{byte(i)}, keys.MaxKeyLen)}
		large.Operations = append(large.Operations, &authpb.Operation{User: "u", Kind: &authpb.Operation_Grant{Grant: api.GrantToProto(g)}})
	}
	_, err := k.Change(t.Context(), driver(1), large)
	require.ErrorAs(t, err, new(*api.LimitError), "an older driver would read only the first record")
	k.Gate.Raise(version.Sharing)
	_, err = k.Change(t.Context(), driver(1), large)
	require.NoError(t, err)
	p, err := newKeeper(t, r).Policy(t.Context(), driver(1))
	require.NoError(t, err)
	require.Len(t, p.User("u").Grants, 250)

	_, err = k.Change(t.Context(), driver(1), request(remove("u")))
	require.NoError(t, err)
	p, err = newKeeper(t, r).Policy(t.Context(), driver(1))
	require.NoError(t, err)
	require.Nil(t, p.User("u"))
}
