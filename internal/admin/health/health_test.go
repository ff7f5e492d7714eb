package health

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// script returns one status after another, and the last one forever.
func script(steps ...func() (client.Status, error)) func(context.Context) (client.Status, error) {
	i := 0
	return func(context.Context) (client.Status, error) {
		s, err := steps[min(i, len(steps)-1)]()
		i++
		return s, err
	}
}

func is(s client.Status) func() (client.Status, error) {
	return func() (client.Status, error) { return s, nil }
}

var healthy = client.Status{Ranges: 3, WantedReplicas: 3, LiveNodes: 3}

func TestMissing(t *testing.T) {
	for want, s := range map[string]client.Status{
		"":                        healthy,
		"no ranges are known yet": {},
		"1 of 3 ranges have fewer replicas than they want":                                    {Ranges: 3, WantedReplicas: 3, UnderReplicated: 1},
		"1 of 3 nodes silent for a while":                                                     {Ranges: 3, LiveNodes: 2, SuspectNodes: 1},
		"2 of 3 ranges have no leaseholder":                                                   {Ranges: 3, Unavailable: 2},
		"the disk of s3 is nearly full":                                                       {Ranges: 3, NearlyFull: []client.StoreID{3}},
		"the disk of s1 and s3 is nearly full":                                                {Ranges: 3, NearlyFull: []client.StoreID{1, 3}},
		"no placement driver answers, 1 of 3 ranges have no leaseholder":                      {Ranges: 3, Unavailable: 1, LocalView: &client.LocalView{Store: 1}},
		"1 of 4 ranges have fewer replicas than they want, 1 of 4 ranges have no leaseholder": {Ranges: 4, WantedReplicas: 2, UnderReplicated: 1, Unavailable: 1},
	} {
		require.Equal(t, want, Missing(s, nil))
	}
}

func TestHealthyWaits(t *testing.T) {
	status := script(
		func() (client.Status, error) { return client.Status{}, errors.New("no driver yet") },
		is(client.Status{}),
		is(client.Status{Ranges: 3, WantedReplicas: 3, LiveNodes: 3, UnderReplicated: 3}),
		is(client.Status{Ranges: 3, WantedReplicas: 1, LiveNodes: 1}),
		is(healthy),
	)
	s, err := Await(t.Context(), status, 3)
	require.NoError(t, err)
	require.Equal(t, healthy, s)
}

// TestHealthyDespiteFullDisks: a full disk does not delay Healthy, because it does not empty itself.
func TestHealthyDespiteFullDisks(t *testing.T) {
	full := healthy
	full.NearlyFull = []client.StoreID{3}
	s, err := Await(t.Context(), script(is(client.Status{Ranges: 3, LocalView: &client.LocalView{}}), is(full)), 3)
	require.NoError(t, err)
	require.Equal(t, full, s)
	require.NotEmpty(t, Missing(s, nil))
}

func TestHealthyReportsWhatIsMissing(t *testing.T) {
	for want, step := range map[string]func() (client.Status, error){
		"the cluster is not healthy in time: 2 of 3 nodes are live":             is(client.Status{Ranges: 3, LiveNodes: 2}),
		"the cluster is not healthy in time: 2 of 3 ranges have no leaseholder": is(client.Status{Ranges: 3, LiveNodes: 3, Unavailable: 2}),
		"the cluster is not healthy in time: no driver":                         func() (client.Status, error) { return client.Status{}, errors.New("no driver") },
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := Await(ctx, script(step), 3)
			require.EqualError(t, err, want)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		})
	}
}

// TestHealthyReportsWhyNobodyAnswered: the reason was dropped if the first request lasted until the deadline. Later
// requests that the deadline cuts short must not replace what an answer has said.
func TestHealthyReportsWhyNobodyAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, answers := range map[string][]func() (client.Status, error){
			"nobody answered: connection refused": nil,
			"2 of 3 nodes are live":               {is(client.Status{Ranges: 3, LiveNodes: 2})},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, err := Await(ctx, script(append(answers, func() (client.Status, error) {
				<-ctx.Done()
				return client.Status{}, errors.New("connection refused")
			})...), 3)
			cancel()
			require.EqualError(t, err, "the cluster is not healthy in time: "+want)
		}
	})
}

func TestHealthyEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := Await(ctx, script(is(client.Status{})), 3)
	require.ErrorIs(t, err, context.Canceled)
}

// TestOldHeartbeatsDoNotCount: for the driver, a node that was stopped a moment ago is live. If it were reported
// as live, an operator might stop the next node, and ranges would lose their majority.
func TestOldHeartbeatsDoNotCount(t *testing.T) {
	node := func(state string, since time.Duration, unheard bool) client.NodeInfo {
		return client.NodeInfo{State: state, SinceHeartbeat: since, Unheard: unheard}
	}
	fresh := node("up", 0, false)
	expired := fresh
	expired.Certificate = &client.CertificateInfo{Expires: time.Now().Add(-time.Second)}
	_, err := WithHeartbeats(script(is(healthy)), func(context.Context) ([]client.NodeInfo, error) {
		return []client.NodeInfo{fresh, fresh, expired}, nil
	})(t.Context())
	require.ErrorContains(t, err, "the certificate of s0 has expired", "nodes that start can't connect to it")
	for name, c := range map[string]struct {
		last    client.NodeInfo
		suspect uint64
	}{
		"heard since":                  {fresh, 0},
		"heard before":                 {node("up", time.Hour, false), 1},
		"never heard by this driver":   {node("up", 0, true), 1},
		"dead: its ranges have others": {node("dead", time.Hour, false), 0},
	} {
		s, err := WithHeartbeats(script(is(healthy)), func(context.Context) ([]client.NodeInfo, error) {
			return []client.NodeInfo{fresh, fresh, c.last}, nil
		})(t.Context())
		require.NoError(t, err, name)
		require.Equal(t, c.suspect, s.SuspectNodes, name)
		require.Equal(t, healthy.LiveNodes-c.suspect, s.LiveNodes, name)
	}
}

func TestHeartbeatErrors(t *testing.T) {
	gone := errors.New("no driver")
	_, err := WithHeartbeats(script(is(healthy)), func(context.Context) ([]client.NodeInfo, error) { return nil, gone })(t.Context())
	require.ErrorIs(t, err, gone)
}
