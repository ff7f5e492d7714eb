package server

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/server/internal/member/founding"
	"github.com/locuskv/locus/server/rpc"
)

// bootstrapListenTime is how long a node listens for an old cluster before it begins a new one. The members of a
// cluster call a silent member every second (probe.go), so a member that lost its data, and was started without Join,
// hears from them in time.
const bootstrapListenTime = 3 * time.Second

// listenForOldCluster runs on a node that is about to begin a cluster. While it listens, it answers calls with
// *api.UnavailableError, after which clients and joining nodes try again.
//
// Crash: the directory has no identity yet, so the next start begins anew.
//
// Rule L7: A node listens for an existing cluster before creating one.
// It listens for 3 s without an identity, and fails if a node of another cluster contacts it. Requests of clients do
// not count: they may come from a program that is still running while its developer recreates the cluster. The wait is
// skipped with --new-cluster, and on loopback and port 0, where clusters are made for tests and trials.
//
// Without it: the first node restarts with an empty disk, and applications that know its address write to a new,
// separate cluster.
//
// Tests: TestListenForOldCluster; in cmd/locus/internal/e2e, TestLostDirectoryBeginsNoCluster.
func (n *node) listenForOldCluster(ctx context.Context) error {
	if !n.dir.Fresh || len(n.o.Join) > 0 || n.o.NewCluster {
		return nil
	}
	_, port, err := splitAddress(n.o.Listen)
	if err != nil || port == 0 || onLoopback(n.o.Listen) {
		return err
	}
	guard := &rpc.Guard{TLS: !n.o.Insecure, NodeName: n.o.TLSNodeName}
	others := make(chan error, 1)
	answer := api.ToStatus(&api.UnavailableError{Reason: "this node checks whether its old cluster still exists before it creates a new one"})
	s := grpc.NewServer(append(rpc.ServerOptions(n.creds.server), grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if cluster := clusterOf(guard, stream); cluster != "" {
			select {
			case others <- &OldClusterError{Address: n.address, Caller: callerHost(stream.Context()), Cluster: cluster}:
			default: // one call is enough
			}
		}
		return answer
	}))...)
	l := &reusableListener{Listener: n.listener}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	n.log.Info("listening for an old cluster before creating a new one", "address", n.address, "time", bootstrapListenTime)

	select {
	case err = <-others:
	case err = <-served:
		return &ListenError{Address: n.o.Listen, Use: "gRPC", Cause: err}
	case <-ctx.Done():
		err = ctx.Err()
	case <-time.After(bootstrapListenTime):
	}
	s.Stop()
	<-served
	select {
	case err = <-others: // a call that arrived just before the end
	default:
	}
	if err != nil {
		return err
	}
	return l.SetDeadline(time.Time{})
}

// awaitInit serves "locus init" until stop is called, and tells all other callers that the node waits for a cluster.
func (n *node) awaitInit() (service *founding.Service, stop func()) {
	listen := bootstrapListenTime
	if onLoopback(n.address) {
		listen = 0 // no cluster probes such an address
	}
	pool := rpc.NewPool(n.o.dialOptions(n.creds)...)
	service = founding.New(n.address, n.o.Join, pool, listen)
	service.Unfit = n.o.checkFounder()
	guard := &rpc.Guard{TLS: !n.o.Insecure, NodeName: n.o.TLSNodeName}
	s := grpc.NewServer(append(rpc.ServerOptions(n.creds.server),
		// Clients have to reconnect, so that a load balancer can give them a node that has a cluster.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: time.Second}),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			if cluster := clusterOf(guard, stream); cluster != "" {
				service.Sought(cluster)
			}
			return api.ToStatus(&api.UnavailableError{Reason: `the node is waiting to join a cluster; if the cluster is new, run "locus init"`})
		}))...)
	accesspb.RegisterAccessServer(s, service)
	l := &reusableListener{Listener: n.listener}
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) }) // the next server reports a broken listener
	return service, func() {
		force := time.AfterFunc(graceTime, s.Stop)
		s.GracefulStop() // delivers the response to Init
		force.Stop()
		serving.Wait()
		pool.Close()
		_ = l.SetDeadline(time.Time{})
	}
}

// clusterOf returns the cluster that a caller claims to be a node of; empty if it can't be a node. A member that is
// restarting names its cluster only in its join request.
func clusterOf(guard *rpc.Guard, stream grpc.ServerStream) string {
	cluster, ok := guard.Claims(stream.Context())
	if !ok {
		return ""
	}
	if cluster != "" {
		return cluster
	}
	if method, _ := grpc.MethodFromServerStream(stream); method != locuspb.Node_Join_FullMethodName {
		return ""
	}
	var req locuspb.JoinRequest
	if err := stream.RecvMsg(&req); err != nil {
		return ""
	}
	return req.ClusterId
}

func callerHost(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return "an unknown address"
	}
	host, _, err := net.SplitHostPort(p.Addr.String())
	if err != nil {
		return p.Addr.String()
	}
	return host
}

// reusableListener is a listener that one gRPC server can close and the next one can use.
type reusableListener struct {
	machine.Listener
	closed atomic.Bool
}

// Accept returns net.ErrClosed once the listener is closed. A server would treat the deadline's error as temporary,
// and accept again.
func (l *reusableListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil && l.closed.Load() {
		return nil, net.ErrClosed
	}
	return c, err
}

// Close makes Accept return, and leaves the socket open.
func (l *reusableListener) Close() error {
	l.closed.Store(true)
	return l.SetDeadline(time.Now())
}
