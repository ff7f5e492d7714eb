package recoverer

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// Local is one node's part of a recovery.
type Local struct {
	Store *raftstore.Store
	Map   *clustermap.Map
	Dir   *datadir.Dir
	Log   *slog.Logger
	saved savedKeyspaces
}

// Survey returns what the node has and knows, but for its own description and its cluster version.
func (l *Local) Survey(ctx context.Context) (*locuspb.SurveyStoreResponse, error) {
	s, err := placement.Await(ctx, func(done func(*locuspb.SurveyStoreResponse, error)) {
		l.Store.Survey(func(s *locuspb.SurveyStoreResponse) { done(s, nil) })
	})
	if err != nil {
		return nil, err
	}
	s.Members = l.Map.Nodes()
	if s.Keyspaces, s.MapVersion, err = l.Keyspaces(); err != nil {
		s.Busy = err.Error()
	}
	return s, nil
}

// Recover excludes stores and takes steps. A step that is refused does not stop the others, which may be what it waits for.
func (l *Local) Recover(ctx context.Context, req *locuspb.RecoverStoreRequest) (failed error) {
	if len(req.Exclude) > 0 {
		l.Log.Warn("recovery: stores are excluded from the cluster for good", "stores", req.Exclude)
		if err := heartbeat.Await(ctx, func(done func(error)) { l.Store.Exclude(req.Exclude, func() { done(nil) }) }); err != nil {
			return err
		}
	}
	for _, step := range req.Steps {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		failed = cmp.Or(failed, l.take(ctx, step, req.Facts))
	}
	return failed
}

func (l *Local) take(ctx context.Context, step *locuspb.RecoveryStep, facts *locuspb.ClusterFacts) (err error) {
	var puts []*locuspb.Mutation
	if step.Descriptor_.GetRangeId() == uint64(ids.SystemRange) {
		if puts, err = placement.RecoveredRecords(l.Store.ReadSystem, facts); err != nil {
			return err
		}
	}
	if err = heartbeat.Await(ctx, func(done func(error)) { l.Store.Recover(step, puts, done) }); err == nil {
		l.Log.Info("recovery", "step", step.Kind, "range", cmp.Or(step.Replica.GetRangeId(), step.Descriptor_.GetRangeId()))
	}
	return err
}
