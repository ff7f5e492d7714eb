package server

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/protocol/connlimit"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/inbound"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/unsent"
	"github.com/locuskv/locus/server/doors"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/server/rpc"
)

// limitClients creates the limits on what the connections of clients make the node hold (rule U36).
func (n *node) limitClients() {
	plan := n.o.memoryPlan()
	n.unsent = unsent.New("bytes of unsent gRPC responses", plan.Unsent, time.Second)
	n.limits = rpc.Limits{
		Connections: connlimit.New(plan.Connections),
		Inbound:     inbound.New("bytes of incoming gRPC requests", plan.Inbound),
		// Nobody waits for this budget, so a slow loop over a query may keep its pages unless all of it is used up.
		Unsent: unsent.New("bytes of outgoing gRPC messages", plan.Outbound, time.Hour),
		Log:    evictions.New(n.log),
	}
}

func (n *node) clientUsage() []share.Usage {
	l := n.limits
	return slices.Concat(n.unsent.Usage(), l.Connections.Usage(), l.Inbound.Usage(), l.Unsent.Usage())
}

type placeKey struct{}

// limitConnections counts the connections of an HTTP server, as strangers until they are admitted. WebSockets have a
// limit of their own. It sets the server's ConnContext and ConnState.
func limitConnections(s *http.Server, l rpc.Limits) {
	var places sync.Map // net.Conn to *connlimit.Conn
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		place := l.Connections.Open(func() {
			l.Log.Report(c.RemoteAddr(), evictions.Stranger)
			_ = c.Close()
		})
		places.Store(c, place)
		return context.WithValue(httpdoor.ConnContext(ctx, c), placeKey{}, place)
	}
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			place, _ := places.LoadAndDelete(c)
			place.(*connlimit.Conn).Release()
		}
	}
}

// Admit counts the connection of a request for its caller.
func (httpCounter) Admit(ctx context.Context, by doors.Caller) error {
	place, ok := ctx.Value(placeKey{}).(*connlimit.Conn)
	if !ok {
		return nil
	}
	return place.Admit(doors.ClaimantOf(by))
}
