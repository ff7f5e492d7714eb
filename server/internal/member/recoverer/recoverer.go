// Package recoverer carries out the steps of package recovery across the nodes of a cluster. Any node can coordinate, and
// none remembers anything between two requests.
package recoverer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
)

// Cluster reaches the nodes, this one included. Only the last two methods need a placement driver.
type Cluster interface {
	// Survey returns an *api.InvalidArgumentError if the node runs and can't take part.
	Survey(ctx context.Context, node *locuspb.NodeInfo) (*locuspb.SurveyStoreResponse, error)
	Recover(ctx context.Context, node *locuspb.NodeInfo, req *locuspb.RecoverStoreRequest) error
	NewRangeID(ctx context.Context) (uint64, error)
	Finish(ctx context.Context, lost []uint64) error
}

// Coordinator answers the requests of "locus recover".
type Coordinator struct {
	Cluster
	ClusterID string
	Self      *locuspb.NodeInfo
}

// maxSteps bounds the steps of one request, so that it ends within a client's timeout.
const maxSteps = 128

func invalid(format string, args ...any) error {
	return &api.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}

// Plan says what can be saved without some stores.
func (c Coordinator) Plan(ctx context.Context, lost []uint64) (*locuspb.RecoveryPlan, error) {
	s, err := c.survey(ctx, lost)
	if err != nil {
		return nil, err
	}
	p, keyspaces := s.Plan(), s.facts().Keyspaces
	p.ClusterId, p.LostStores = c.ClusterID, s.lost
	for _, r := range p.Ranges {
		r.Keys = describe(api.SpanFromProto(r.Span), keyspaces)
	}
	return p, nil
}

// Apply takes the next steps of a plan.
func (c Coordinator) Apply(ctx context.Context, plan *locuspb.RecoveryPlan) (*locuspb.ApplyRecoveryResponse, error) {
	if plan.GetClusterId() != c.ClusterID {
		return nil, invalid("the plan is for cluster %q, and this is cluster %s", plan.GetClusterId(), c.ClusterID)
	}
	resp := &locuspb.ApplyRecoveryResponse{}
	s, err := c.survey(ctx, plan.LostStores)
	if err == nil {
		err = s.Fits(plan)
	}
	if err == nil {
		resp.Remaining = uint64(len(s.Plan().Ranges))
		resp.Done, err = c.advance(ctx, s)
	}
	if err != nil && message.Retryable(err) {
		resp.Waits, err = err.Error(), nil
	}
	return resp, err
}

func (c Coordinator) advance(ctx context.Context, s *survey) (done bool, err error) {
	unexcluded := func(store uint64) bool { return !slices.Contains(s.excluded, store) }
	if slices.ContainsFunc(s.lost, unexcluded) && len(s.Plan().Ranges) == 0 {
		return false, invalid(`every range has its majority, so nothing was changed: to remove a lost node, use "locus node decommission STORE"`)
	}
	requests := make(map[uint64]*locuspb.RecoverStoreRequest)
	for _, a := range s.answers {
		if !slices.Equal(a.Excluded, s.lost) {
			requests[a.StoreId] = &locuspb.RecoverStoreRequest{Exclude: s.lost}
		}
	}
	if len(requests) > 0 {
		return false, c.send(ctx, s, requests) // rule N1: the steps follow from a later survey
	}
	steps := s.Steps(time.Now())
	if len(steps) == 0 {
		err := c.Finish(ctx, s.lost)
		return err == nil, err
	}
	for _, step := range steps[:min(len(steps), maxSteps)] {
		req := cmp.Or(requests[step.StoreId], &locuspb.RecoverStoreRequest{})
		switch d := step.Descriptor_; {
		case d == nil:
		case d.RangeId == uint64(ids.SystemRange):
			req.Facts = s.facts()
		case d.RangeId == 0:
			if d.RangeId, err = c.NewRangeID(ctx); err != nil {
				return false, err
			}
		}
		requests[step.StoreId], req.Steps = req, append(req.Steps, step)
	}
	return false, c.send(ctx, s, requests)
}

func (c Coordinator) send(ctx context.Context, s *survey, requests map[uint64]*locuspb.RecoverStoreRequest) error {
	errs := make([]error, len(s.answers))
	var wg sync.WaitGroup
	for i, a := range s.answers {
		if req := requests[a.StoreId]; req != nil {
			req.StoreId = a.StoreId
			wg.Go(func() { errs[i] = c.Recover(ctx, a.Node, req) })
		}
	}
	wg.Wait()
	return cmp.Or(errs...)
}
