package doors

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/boottime"
)

type user struct {
	Caller
	name string
}

func (u user) Delegation() string { return u.name }

// TestPoolBound: an open that hangs delays no other user, a full pool refuses, and idle clients make room.
func TestPoolBound(t *testing.T) {
	dialed := make(chan struct{}, 1)
	c := NewClient(client.Options{Addrs: []string{"127.0.0.1:1"}, Dial: func(ctx context.Context, _ string) (net.Conn, error) {
		select {
		case dialed <- struct{}{}:
		default:
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}}, nil)
	defer c.Close()
	c.limit = 2
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var opening sync.WaitGroup
	opening.Go(func() { _, _, _ = c.Acquire(ctx, user{name: "a"}) })
	<-dialed
	b, err := c.reserve("b")
	require.NoError(t, err)
	_, _, err = c.Acquire(ctx, user{name: "c"})
	require.ErrorAs(t, err, new(*client.OverloadedError))

	cancel()
	opening.Wait()
	_, err = c.reserve("c")
	require.NoError(t, err)
	require.NotContains(t, c.mu.clients, "a")

	b.requests--
	c.evictIdle(boottime.Now())
	require.NotContains(t, c.mu.clients, "b")
	require.Contains(t, c.mu.clients, "c", "it is in use")
}
