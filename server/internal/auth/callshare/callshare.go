// Package callshare bounds the gRPC calls that one user has under way on a node, for the calls that occupy something
// shared while they last (rule U24). Calls between nodes, and those that only look at the cluster, are never refused.
package callshare

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
)

// What one user can have on a node.
const (
	// userRuns bounds the queries and range functions. The others' wait for a worker grows with their number.
	userRuns = 256
	// userChanges bounds the changes of keyspaces and holds, which wait in the placement driver's queue of 1,024.
	// A restore has 64 under way.
	userChanges = 128
)

// Shares has the pools of a node. It is safe for concurrent use.
type Shares struct {
	claimant               func(context.Context) share.Claimant
	streams, runs, changes *share.Pool
}

// New returns empty pools. claimant tells who has made the call with a context. userStreams bounds the Batch streams of
// one user. A client has one to each node that it uses, with buffers and a side connection of its own.
func New(claimant func(context.Context) share.Claimant, userStreams int64) *Shares {
	const cure = `"locus activity" lists them`
	return &Shares{
		claimant: claimant,
		streams:  share.NewPool(share.Limit{Name: "connected clients", Max: share.Each(userStreams), Cure: cure, RetryAfter: time.Second}),
		runs:     share.NewPool(share.Limit{Name: "running queries", Max: share.Each(userRuns), Cure: cure, RetryAfter: 50 * time.Millisecond}),
		changes:  share.NewPool(share.Limit{Name: "changes of keyspaces and holds under way", Max: share.Each(userChanges), RetryAfter: 50 * time.Millisecond}),
	}
}

// Options make a gRPC server count its calls. They must follow those that identify the caller.
func (s *Shares) Options() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(s.unary), grpc.ChainStreamInterceptor(s.stream)}
}

// Usage returns the use of the pools.
func (s *Shares) Usage() []share.Usage {
	return []share.Usage{s.streams.Usage(), s.runs.Usage(), s.changes.Usage()}
}

func (s *Shares) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (resp any, err error) {
	err = s.within(ctx, info.FullMethod, func() (err error) {
		resp, err = handle(ctx, req)
		return err
	})
	return resp, err
}

func (s *Shares) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	return s.within(ss.Context(), info.FullMethod, func() error { return handle(srv, ss) })
}

// within runs a call while it holds its share.
func (s *Shares) within(ctx context.Context, method string, call func() error) error {
	pool := s.poolOf(method)
	if pool == nil {
		return call()
	}
	by := s.claimant(ctx)
	if by == share.Cluster {
		return call()
	}
	if err := pool.Take(by, 1); err != nil {
		return api.ToStatus(err)
	}
	defer pool.Give(by.Owner, 1)
	return call()
}

func (s *Shares) poolOf(method string) *share.Pool {
	switch method {
	case locuspb.Locus_Batch_FullMethodName:
		return s.streams
	case locuspb.Locus_Run_FullMethodName:
		return s.runs
	case locuspb.Locus_CreateKeyspace_FullMethodName, locuspb.Locus_DropKeyspace_FullMethodName, locuspb.Locus_AlterKeyspace_FullMethodName,
		locuspb.Locus_Hold_FullMethodName, locuspb.Locus_Release_FullMethodName:
		return s.changes
	}
	return nil
}
