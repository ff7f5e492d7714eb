package leaseholder

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

func routeLedBy(store ids.StoreID) api.Route {
	return api.Route{Leaseholder: store, Descriptor: &topology.Descriptor{ID: 1, Replicas: []topology.Replica{
		{ID: 1, Store: 1, Role: topology.Voter}, {ID: 2, Store: 2, Role: topology.Voter}, {ID: 3, Store: 3, Role: topology.Voter},
	}}}
}

func TestSearch(t *testing.T) {
	lost, moved := &api.RetryError{}, &api.NotLeaseholderError{Routes: []api.Route{routeLedBy(3)}}
	for name, tc := range map[string]struct {
		leaseholder ids.StoreID
		eager       bool
		outcomes    []error
		asked       []ids.StoreID
		pauses      int
	}{
		"answered":             {3, false, []error{nil}, []ids.StoreID{3}, 0},
		"refused":              {3, false, []error{api.ErrPermission}, []ids.StoreID{3}, 0},
		"ambiguous":            {3, false, []error{&api.AmbiguousError{Cause: lost}}, []ids.StoreID{3}, 0},
		"unanswered":           {3, true, []error{lost, lost, lost, nil}, []ids.StoreID{3, 1, 3, 2}, 3},
		"no known leaseholder": {0, false, []error{lost, lost, lost, lost, nil}, []ids.StoreID{1, 1, 2, 2, 3}, 4},
		"redirected":           {3, false, []error{moved, moved, nil}, []ids.StoreID{3, 1, 3}, 2},
		"redirected and eager": {3, true, []error{moved, moved, nil}, []ids.StoreID{3, 3, 3}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var asked []ids.StoreID
				refreshes, began := 0, time.Now()
				s := Search{Eager: tc.eager, Refresh: func() { refreshes++ }}
				err := s.Run(t.Context(), func() error {
					asked = append(asked, s.Target(routeLedBy(tc.leaseholder)))
					return tc.outcomes[len(asked)-1]
				})
				require.Equal(t, tc.outcomes[len(tc.outcomes)-1], err)
				require.Equal(t, tc.asked, asked)
				require.Equal(t, tc.pauses, refreshes)
				longest := NewBackoff().First * (1<<tc.pauses - 1)
				require.WithinRange(t, time.Now(), began.Add(longest/2), began.Add(longest))
			})
		})
	}
}

func TestSearchEndsWithItsLastError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := &api.RetryError{}
		fail := func() error { return lost }
		s := Search{Deadline: time.Now().Add(5 * time.Second)}
		require.Same(t, lost, s.Run(t.Context(), fail))
		require.WithinRange(t, time.Now(), s.Deadline, s.Deadline.Add(NewBackoff().Longest))

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		require.Same(t, lost, new(Search).Run(ctx, fail))
		require.Equal(t, time.Minute, time.Since(began))
	})
}
