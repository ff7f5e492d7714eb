package client

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/retry"
)

// Init creates the cluster of nodes that were started with the same --join list, as "locus init" does. If one of them
// already belongs to a cluster, Init changes nothing and returns that cluster's id, so it is safe to repeat.
//
// Options.Addrs needs only one of the nodes, but all nodes of the list must be running. Init waits for them until the
// context's deadline, or for Options.Timeout without one. Options.ClusterID must be empty.
func Init(ctx context.Context, o Options) (clusterID string, created bool, err error) {
	if err := o.Validate(); err != nil {
		return "", false, err
	}
	if o.ClusterID != "" {
		return "", false, &InvalidArgumentError{Reason: "the id of a new cluster can't be chosen: leave ClusterID empty"}
	}
	ctx, cancel := context.WithTimeout(ctx, budget(ctx, cmp.Or(o.Timeout, defaultTimeout)))
	defer cancel()
	c := transport.NewConns(transport.ConnOptions{Credentials: o.credentials(), Dial: o.dialer(ctx)})
	defer c.Close()
	var last error
	for i := 0; ; i++ {
		resp, err := initAt(ctx, c, o.Addrs[i%len(o.Addrs)])
		if err == nil || !retryable(err) {
			return resp.GetClusterId(), resp.GetCreated(), err
		}
		if last == nil || ctx.Err() == nil && api.CodeOf(err) != api.CodeDeadline {
			last = err
		}
		if retry.Sleep(ctx, roundPause) != nil {
			return "", false, endError(ctx, last)
		}
	}
}

func initAt(ctx context.Context, c *transport.Conns, addr string) (*accesspb.InitResponse, error) {
	cc, err := c.Connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	resp, err := accesspb.NewAccessClient(cc).Init(ctx, &accesspb.InitRequest{})
	if status.Code(err) == codes.Unimplemented { // a node of an earlier release answers only once it has a cluster
		var routes *locuspb.RoutesResponse
		routes, err = askRoutes(ctx, serviceOf(cc))
		resp = &accesspb.InitResponse{ClusterId: routes.GetClusterId()}
	}
	if err != nil {
		return nil, api.FromStatus(err)
	}
	return resp, nil
}
