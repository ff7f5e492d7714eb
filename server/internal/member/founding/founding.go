// Package founding implements "locus init" on a node that waits for a cluster.
//
// Invariant: nodes with the same join list create at most one cluster while any of them has its data. Only the node
// with the lowest address of the list, the founder, creates one, and only after every node of the list has answered that
// it has no cluster and the same list. A majority would not do: two nodes that lost their disks would outvote the third.
package founding

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/server/rpc"
)

const (
	// askTimeout bounds the wait for one node of the list.
	askTimeout = 2 * time.Second
	// soughtFor is how long a call from a cluster's node counts. Such nodes call a missing member every second.
	soughtFor = 10 * time.Second
)

// Service is the Access service of a waiting node.
type Service struct {
	accesspb.UnimplementedAccessServer
	// Create delivers the requests to create the cluster. The goroutine that otherwise joins one takes at most one of
	// them, so the node never does both. It replies with the cluster's id once that is durable.
	Create chan chan<- string
	// Unfit says why this node may join a cluster but not create one; nil if it may.
	Unfit error

	address   string
	join      []string
	pool      *rpc.Pool
	notBefore time.Time

	mu struct {
		sync.Mutex
		soughtBy string
		soughtAt time.Time
	}
}

// New returns the service of the node that advertises address. It creates no cluster during listen, the time in which
// an existing cluster would call. REQUIRES: join is not empty.
func New(address string, join []string, pool *rpc.Pool, listen time.Duration) *Service {
	return &Service{
		Create: make(chan chan<- string), address: address, join: slices.Compact(slices.Sorted(slices.Values(join))),
		pool: pool, notBefore: time.Now().Add(listen),
	}
}

// Sought records a call from a node of a cluster. It reveals a cluster whose surviving nodes are not in the join list.
func (s *Service) Sought(cluster string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.soughtBy, s.mu.soughtAt = cluster, time.Now()
}

// Identify implements the RPC.
func (s *Service) Identify(context.Context, *accesspb.IdentifyRequest) (*accesspb.IdentifyResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := &accesspb.IdentifyResponse{Address: s.address, Join: s.join}
	if time.Since(s.mu.soughtAt) < soughtFor {
		resp.SoughtBy = s.mu.soughtBy
	}
	return resp, nil
}

// Init implements the RPC.
func (s *Service) Init(ctx context.Context, req *accesspb.InitRequest) (*accesspb.InitResponse, error) {
	early := time.Now().Before(s.notBefore)
	switch cluster, err := s.survey(ctx); {
	case err != nil:
		return nil, api.ToStatus(err)
	case cluster != "":
		return &accesspb.InitResponse{ClusterId: cluster}, nil
	case s.Unfit != nil:
		return nil, api.ToStatus(&api.InvalidArgumentError{Reason: s.Unfit.Error()})
	case early:
		return nil, api.ToStatus(&api.UnavailableError{Reason: "the node has just started, and listens for an existing cluster"})
	}
	if founder := s.join[0]; founder != s.address {
		conn, err := s.pool.Get(founder, rpc.Control)
		if err != nil {
			return nil, api.ToStatus(err)
		}
		return accesspb.NewAccessClient(conn).Init(ctx, req)
	}
	created := make(chan string, 1)
	select {
	case s.Create <- created:
	case <-ctx.Done():
	}
	select {
	case cluster := <-created:
		return &accesspb.InitResponse{ClusterId: cluster, Created: true}, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// survey asks all nodes of the list. It returns the cluster that one of them belongs to, or else the reason why none
// may be created, if there is one.
func (s *Service) survey(ctx context.Context) (cluster string, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	clusters, objections := make([]string, len(s.join)), make([]error, len(s.join))
	var wg sync.WaitGroup
	for i, address := range s.join {
		wg.Go(func() { clusters[i], objections[i] = s.ask(ctx, address) })
	}
	wg.Wait()
	if cluster := cmp.Or(clusters...); cluster != "" {
		return cluster, nil
	}
	return "", cmp.Or(objections...)
}

func (s *Service) ask(ctx context.Context, address string) (cluster string, objection error) {
	switch node, err := s.identify(ctx, address); {
	case status.Code(err) == codes.Unimplemented:
		return "", &api.InvalidArgumentError{Reason: "the node at " + address + " runs an earlier release and already belongs to a cluster"}
	case err != nil:
		return "", &api.UnavailableError{Reason: fmt.Sprintf("every node of --join must confirm that it has no cluster, but %s does not answer: %s",
			address, status.Convert(err).Message())}
	case node.ClusterId != "":
		return node.ClusterId, nil
	case node.SoughtBy != "":
		return "", &api.UnavailableError{Reason: fmt.Sprintf("cluster %s still looks for a member at %s: add one of its nodes to --join, or stop them all",
			node.SoughtBy, address)}
	case node.Address != address: // behind a load balancer's address, several nodes could each be the founder
		return "", &api.InvalidArgumentError{Reason: fmt.Sprintf("--join must list advertised addresses, but the node at %s advertises %s", address, node.Address)}
	case !slices.Equal(node.Join, s.join):
		return "", &api.InvalidArgumentError{Reason: fmt.Sprintf("all nodes need the same --join list, but %s has %s and %s has %s",
			s.address, strings.Join(s.join, ","), address, strings.Join(node.Join, ","))}
	}
	return "", nil
}

func (s *Service) identify(ctx context.Context, address string) (*accesspb.IdentifyResponse, error) {
	if address == s.address {
		return s.Identify(ctx, nil)
	}
	conn, err := s.pool.Get(address, rpc.Control)
	if err != nil {
		return nil, err
	}
	return accesspb.NewAccessClient(conn).Identify(ctx, &accesspb.IdentifyRequest{})
}
