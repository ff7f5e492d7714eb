package transport

import (
	"context"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/calltrace"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/topology"
)

// localDriver returns a driver whose only range is on the node in its process, with an open stream. The node responds
// to a get at once if admit returns true. The key of a get is its name.
func localDriver(t *testing.T, admit func(name string, by rawclient.Caller) bool) *Driver {
	var tasks sync.WaitGroup
	t.Cleanup(tasks.Wait)
	spawn := func(task func(context.Context)) bool {
		tasks.Go(func() { task(t.Context()) })
		return true
	}
	open := func(ctx context.Context, _ string, deliver func(*locuspb.Response)) (context.Context, rawclient.Send, error) {
		return ctx, func(req *locuspb.Request, by rawclient.Caller) bool {
			name := string(req.GetGet().GetKey())
			if name != "first" && !admit(name, by) {
				return false
			}
			deliver(&locuspb.Response{Id: req.Id, Result: &locuspb.Response_Get{Get: &locuspb.GetResponse{}}})
			return true
		}, nil
	}
	d := NewDriver(DriverOptions{
		Core:  clientcore.Options{Rand: rand.New(rand.NewPCG(1, 2))},
		Conns: NewConns(ConnOptions{Spawn: spawn}),
		Local: &rawclient.Local{Store: 1, Open: open, Clock: func() uint64 { return 0 }},
	})
	t.Cleanup(func() { d.Close(0) })

	routeTo(d, "here")
	require.NoError(t, d.Do(t.Context(), getOf("first")).Err)
	synctest.Wait()
	return d
}

// routeTo tells a driver that store 1 is at an address, and has the only range.
func routeTo(d *Driver, address string) {
	nodes := []*locuspb.NodeInfo{{StoreId: 1, Address: address}}
	route := api.Route{Leaseholder: 1, Descriptor: &topology.Descriptor{
		ID: 1, Span: keys.Span{Start: []byte("a"), End: []byte("z")}, Epoch: topology.Epoch{Bounds: 1, Conf: 1},
		Replicas: []topology.Replica{{ID: 1, Store: 1, Role: topology.Voter}}, NextReplica: 2,
	}}
	d.SetNodes(nodes)
	d.RoutesArrived(&locuspb.RoutesResponse{Nodes: nodes, Routes: []*locuspb.Route{api.RouteToProto(route)}})
}

func getOf(name string) clientcore.Op {
	get := &locuspb.GetRequest{Key: []byte(name)}
	return clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Get{Get: get}}, Deadline: time.Minute}
}

func TestACallerDispatchesItsOwnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got rawclient.Caller
		d := localDriver(t, func(_ string, by rawclient.Caller) bool {
			got = by
			return true
		})
		ctx := calltrace.With(t.Context(), &calltrace.Trace{OnWait: func() { t.Error("the caller has waited") }})
		require.NoError(t, d.Do(ctx, getOf("row")).Err)
		require.Equal(t, rawclient.Caller{Context: ctx, Lends: true}, got)

		_, err := d.DoAll(ctx, []clientcore.Op{getOf("definition"), getOf("row")}, time.Minute)
		require.NoError(t, err)
	})
}

// In a full stream the link's goroutine waits for room, so the caller can give up. Later requests keep their order.
func TestAFullLocalStreamHoldsNoCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room := make(chan struct{})
		var order []string
		var callers []context.Context
		d := localDriver(t, func(name string, by rawclient.Caller) bool {
			if name == "large" && by.Lends {
				return false
			}
			order, callers = append(order, name), append(callers, by.Context)
			if name == "large" {
				<-room
			}
			return true
		})

		waits, began := 0, time.Now()
		ctx := calltrace.With(t.Context(), &calltrace.Trace{OnWait: func() { waits++ }})
		ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		require.ErrorIs(t, d.Do(ctx, getOf("large")).Err, context.DeadlineExceeded)
		require.Equal(t, time.Millisecond, time.Since(began))
		require.Equal(t, 1, waits)

		small, err := d.Start(t.Context(), getOf("small"))
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, []string{"large"}, order)
		close(room)
		require.NoError(t, d.Await(t.Context(), small).Err)
		require.Equal(t, []context.Context{ctx, t.Context()}, callers)
	})
}

// net/http recovers from the panic of a handler, as this test does.
func TestAPanicOfTheNodeEndsTheProcess(t *testing.T) {
	const child = "LOCUS_TEST_PANIC"
	if os.Getenv(child) != "" {
		synctest.Test(t, func(t *testing.T) {
			d := localDriver(t, func(string, rawclient.Caller) bool { panic("a broken invariant") })
			defer func() { _ = recover() }()
			d.Do(t.Context(), getOf("row"))
		})
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	require.Error(t, err, "%s", out)
	require.Contains(t, string(out), "panic: a broken invariant")
	require.Contains(t, string(out), "localDriver", "the report has the stack of the panic")
}
