package message

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

func TestLayout(t *testing.T) {
	require.Equal(t, keys.Layout{}, Layout(nil))
	require.Equal(t, keys.Layout{ID: 1}, Layout(&locuspb.Keyspace{Id: 1}))
	require.Equal(t, keys.Layout{ID: 3, Partition: keys.PartitionHash, Group: keys.GroupRule{Delimiter: '/', Depth: 2}}, Layout(&locuspb.Keyspace{
		Id: 3, Partition: uint32(keys.PartitionHash), Group: &locuspb.GroupRule{Delimiter: '/', Depth: 2},
	}))
	require.Equal(t, 4, Layout(&locuspb.Keyspace{Group: &locuspb.GroupRule{Length: 4}}).Group.Length)
}

// TestRoutingKey: rule B5. A write is routed by its first mutation, though it has conditions on other keys.
func TestRoutingKey(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	write := func(w *locuspb.WriteRequest) *locuspb.Request {
		return &locuspb.Request{Op: &locuspb.Request_Write{Write: w}}
	}
	span := &locuspb.Span{Start: a, End: b}
	for name, c := range map[string]struct {
		req  *locuspb.Request
		want []byte
	}{
		"get":             {&locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: a}}}, a},
		"scan":            {&locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: span}}}, a},
		"call":            {&locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Key: a}}}, a},
		"call of no key":  {&locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{}}}, nil},
		"clock":           {&locuspb.Request{Op: &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{}}}, nil},
		"deletion":        {write(&locuspb.WriteRequest{DeleteSpan: true, Span: span}), a},
		"write":           {write(&locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: b}, {Key: a}}, Conditions: []*locuspb.Condition{{Key: a}}}), b},
		"conditions only": {write(&locuspb.WriteRequest{Conditions: []*locuspb.Condition{{Key: a}}}), a},
		"empty write":     {write(&locuspb.WriteRequest{}), nil},
		"write of nil":    {write(nil), nil},
		"no operation":    {&locuspb.Request{}, nil},
	} {
		require.Equal(t, c.want, RoutingKey(c.req), name)
	}
}

func TestRetryable(t *testing.T) {
	for _, err := range []error{&api.NotLeaseholderError{}, &api.EpochMismatchError{}, &api.RetryError{}, &api.UnavailableError{}, &api.OverloadedError{}} {
		require.True(t, Retryable(err), "%T", err)
	}
	for _, err := range []error{nil, errors.New("x"), api.ErrPermission, &api.LimitError{}, &api.AmbiguousError{Cause: &api.RetryError{}}} {
		require.False(t, Retryable(err), "%T", err)
	}
}
