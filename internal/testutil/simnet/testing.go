package simnet

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/machine"
)

func init() { boottime.AllowFakeTime() }

// networks has the *Network of each running test that uses one, by its testing.TB.
var networks sync.Map

// Of returns the network of a test that runs in a bubble, and nil for any other test.
func Of(t testing.TB) *Network {
	if !boottime.InFakeTime() {
		return nil
	}
	n, found := networks.Load(t)
	if !found {
		if n, found = networks.LoadOrStore(t, New()); !found {
			t.Cleanup(func() {
				Settle()
				networks.Delete(t)
			})
		}
	}
	return n.(*Network)
}

// Settle lets the goroutines of stopped nodes end. Some of those in serf and gRPC notice a shutdown only when a timer
// fires, and the clock of a bubble stops when its test returns.
func Settle() { time.Sleep(time.Minute) }

// Machine returns the machine of a test's clients: a host of [Of] in a bubble, and otherwise the real one.
func Machine(t testing.TB) machine.Machine {
	if n := Of(t); n != nil {
		return n.Clients()
	}
	return machine.Real
}

// Context returns t.Context() with [Machine] in it, for client.Open and server.Start.
func Context(t testing.TB) context.Context { return machine.With(t.Context(), Machine(t)) }

// Dial returns the dialer of [Machine], for client.Options.Dial and grpc.WithContextDialer.
func Dial(t testing.TB) func(ctx context.Context, address string) (net.Conn, error) {
	return machine.Dialer(Machine(t), nil)
}

// Listen listens at a free loopback port of [Machine] until the test ends.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := Machine(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() }) // the test may have closed it
	return l
}

// HTTPClient returns a client on [Machine], whose Transport is an *http.Transport of its own.
func HTTPClient(t testing.TB) *http.Client {
	dial := Dial(t)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// Step is t.Run for parts of a test that share a cluster. A bubble allows no subtests, so there Step logs the name and
// calls f with t itself: a fatal failure ends the whole test, and cleanups run at its end.
func Step(t *testing.T, name string, f func(t *testing.T)) {
	t.Helper()
	if !boottime.InFakeTime() {
		t.Run(name, f)
		return
	}
	t.Log("step:", name)
	f(t)
}
