package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// failOver stops the driver, and returns the same store under the next one.
func (o *oneStore) failOver() *oneStore {
	o.Stop()
	next := newOneStore(o.t, o.rec)
	next.ranges, next.clock = o.ranges, o.clock
	next.round()
	return next
}

func TestOnlyTheCreatorOfAKeyspaceSucceeds(t *testing.T) {
	o := newOneStore(t, newTable())
	o.round()
	answers := map[uint64]error{}
	create := func(id uint64) {
		o.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: "a", RequestId: id}, func(_ *locuspb.Keyspace, err error) { answers[id] = err })
	}
	o.core.cat.version.at = version.Expiry
	create(1)
	o.core.cat.version.at = version.First // the simulated store reports no later version
	create(2)
	require.Empty(t, answers, "both wait until the keyspace is ready")
	o.rounds(8, func() bool { return len(answers) == 2 })
	exists := &api.KeyspaceExistsError{Name: "a"}
	require.Equal(t, map[uint64]error{1: nil, 2: exists}, answers)

	o = o.failOver()
	clear(answers)
	for id := range uint64(3) {
		create(id)
	}
	require.Equal(t, map[uint64]error{0: exists, 1: nil, 2: exists}, answers)
}

// An older driver compares a retry with the whole record, including the fields that it does not know.
func TestCreatorIsNotRecordedBeforeTheUpgrade(t *testing.T) {
	o := newOneStore(t, newTable())
	o.core.cat.version.at = version.Transactions
	req := &locuspb.CreateKeyspaceRequest{Name: "a", RequestId: 1}
	o.CreateKeyspace(req, func(*locuspb.Keyspace, error) {})
	o = o.failOver()
	var made *locuspb.Keyspace
	o.CreateKeyspace(req, func(ks *locuspb.Keyspace, _ error) { made = ks })
	o.rounds(8, func() bool { return made != nil })
	require.Zero(t, made.CreatedBy)
}

func TestSplitIsRetriedAfterAFailover(t *testing.T) {
	o := newOneStore(t, newTable())
	o.round()
	req := &locuspb.SplitRangeRequest{RangeId: 2, Key: append(keys.KeyspacePrefix(1), 'm')}
	var resp *locuspb.SplitRangeResponse
	var err error
	done := func(r *locuspb.SplitRangeResponse, e error) { resp, err = r, e }
	o.SplitRange(req, done)
	o.rounds(6, func() bool { return len(o.ops) > 0 })
	next := o.failOver()
	wantError[*api.RetryError](t, err)
	req.Retry = true
	next.SplitRange(req, done)
	require.NoError(t, err)
	require.Equal(t, []uint64{2, o.ops[0].GetSplit().NewRangeId}, []uint64{resp.Left, resp.Right})
}
