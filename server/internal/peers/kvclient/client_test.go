package kvclient

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
)

// noRanges is a store without replicas.
type noRanges struct{}

func (noRanges) Lookup([]byte) (raftstore.RangeInfo, bool) { return raftstore.RangeInfo{}, false }

// A node that can't read a record in time returns an error after which clients ask again. It said that the outcome was
// unknown, so Job.Wait gave up while nodes were being restarted.
func TestOwnReadsAreNeverAmbiguous(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	s := &Client{store: noRanges{}, cmap: &clustermap.Map{}, refresh: cancel}
	_, err := s.Do(ctx, []byte("k"), &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{}}})
	require.Equal(t, api.CodeUnavailable, api.CodeOf(err))
	_, err = s.Do(ctx, []byte("k"), &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{}}})
	require.Equal(t, api.CodeAmbiguous, api.CodeOf(err))
}

// scriptedNode answers each request with the next of its responses, or not at all if that is nil.
type scriptedNode struct {
	responses chan *locuspb.Response
}

func (n scriptedNode) Do(_ context.Context, _ *locuspb.Request, done func(*locuspb.Response)) {
	if resp := <-n.responses; resp != nil {
		done(resp)
	}
}

// Carry answers once. It repeats a request about a lock as Do does.
func TestCarry(t *testing.T) {
	ok := &locuspb.Response{Timestamp: 7}
	conflict := ErrorResponse(&api.ConflictError{Key: []byte("k")})
	for name, script := range map[string][]*locuspb.Response{
		"answered":    {ok},
		"refused":     {conflict},
		"misdirected": {ErrorResponse(&api.NotLeaseholderError{Range: 1}), ok},
		"unanswered":  {nil, nil, ok},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := scriptedNode{responses: make(chan *locuspb.Response, len(script))}
				for _, resp := range script {
					node.responses <- resp
				}
				p := &Peers{Self: 1, Clock: hlc.NewClock(time.Now, 0), Map: &clustermap.Map{}, Local: node.Do}
				replicas := []topology.Replica{{ID: 1, Store: 1, Role: topology.Voter}}
				p.Map.Learn([]api.Route{{Leaseholder: 1, Descriptor: &topology.Descriptor{ID: 1, Replicas: replicas}}})
				answers := make(chan *locuspb.Response, 2)
				req := &locuspb.Request{Op: &locuspb.Request_Lock{Lock: &locuspb.LockRequest{Key: []byte("k")}}}
				New(t.Context(), p, noRanges{}, func() {}).Carry(req, func(resp *locuspb.Response) { answers <- resp })
				time.Sleep(2 * WriteTimeout)
				require.Len(t, answers, 1)
				require.Empty(t, node.responses)
				got, want := <-answers, script[len(script)-1]
				require.Equal(t, want.Timestamp, got.Timestamp)
				require.Equal(t, want.GetError().GetCode(), got.GetError().GetCode())
			})
		})
	}
}

// A range deletes only its own part of a span, and then says that no keys are left. If the placement driver has not heard
// of a split, it must not conclude from this that the right half of a dropped keyspace's range is empty.
func TestL37ASpanBeyondItsRangeIsNotReportedEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := scriptedNode{responses: make(chan *locuspb.Response, 2)}
		p := &Peers{Self: 1, Clock: hlc.NewClock(time.Now, 0), Map: &clustermap.Map{}, Local: node.Do}
		whole := &topology.Descriptor{
			ID: 1, Span: keys.Span{Start: []byte("a"), End: []byte("z")}, Replicas: []topology.Replica{{ID: 1, Store: 1, Role: topology.Voter}},
		}
		left := whole.Clone()
		left.Span.End, left.Epoch.Bounds = []byte("m"), 1
		p.Map.Learn([]api.Route{{Leaseholder: 1, Descriptor: whole}})
		node.responses <- ErrorResponse(&api.EpochMismatchError{Range: 1, Routes: []api.Route{{Leaseholder: 1, Descriptor: left}}})
		node.responses <- &locuspb.Response{Result: &locuspb.Response_Write{Write: &locuspb.WriteResponse{}}}
		s := New(t.Context(), p, noRanges{}, func() {})
		erase := func(span keys.Span) error {
			_, err := s.Write(t.Context(), span.Start, &locuspb.WriteRequest{DeleteSpan: true, Span: api.SpanToProto(span), Limit: 1})
			return err
		}
		require.ErrorContains(t, erase(whole.Span), "reaches beyond")
		require.NoError(t, erase(left.Span))
	})
}

// All attempts of a write have the same number in the node's session, so a lost answer can't make it take effect twice.
func TestARepeatedWriteKeepsItsNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		script := []error{&api.RetryError{}, &api.NotLeaseholderError{}, nil, &api.AmbiguousError{Cause: &api.RetryError{}}}
		var numbers []uint64
		p := &Peers{Self: 1, Clock: hlc.NewClock(time.Now, 0), Map: &clustermap.Map{}}
		p.Local = func(_ context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
			numbers = append(numbers, req.Session.Number)
			done(ErrorResponse(script[len(numbers)-1]))
		}
		replicas := []topology.Replica{{ID: 1, Store: 1, Role: topology.Voter}}
		p.Map.Learn([]api.Route{{Leaseholder: 1, Descriptor: &topology.Descriptor{ID: 1, Replicas: replicas}}})
		s := New(t.Context(), p, noRanges{}, func() {})
		_, err := s.Write(t.Context(), []byte("k"), &locuspb.WriteRequest{})
		require.NoError(t, err)
		_, err = s.Write(t.Context(), []byte("k"), &locuspb.WriteRequest{})
		require.Equal(t, api.CodeAmbiguous, api.CodeOf(err))
		require.Equal(t, []uint64{1, 1, 1, 2}, numbers)
	})
}
