package recoverer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/vfs"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/datadir"
)

// keyspacesFile has the keyspaces of the last map, as a locuspb.ClusterFacts.
const keyspacesFile = "keyspaces"

// Local is one node's part of a recovery.
type Local struct {
	Store *raftstore.Store
	Map   *clustermap.Map
	Dir   *datadir.Dir
	Log   *slog.Logger
	saved []byte // the keyspaces that SaveKeyspaces wrote last
}

// SaveKeyspaces keeps the keyspaces of the map for a start without a quorum. It must not be called concurrently.
func (l *Local) SaveKeyspaces() error {
	f := &locuspb.ClusterFacts{Keyspaces: l.Map.Keyspaces()}
	list, err := proto.Marshal(f)
	if err != nil || bytes.Equal(list, l.saved) {
		return err
	}
	f.MapVersion = l.Map.Version()
	data, err := proto.Marshal(f)
	if err == nil {
		err = vfs.WriteFile(l.Dir.FS, l.Dir.File(keyspacesFile), data)
	}
	if err == nil {
		l.saved = list
	}
	return err
}

// Keyspaces returns the keyspaces that the node finds on its disk, and the version of the map that they are from: the
// saved ones, and newer ones in its replica of the system range.
func (l *Local) Keyspaces() (_ []*locuspb.Keyspace, mapVersion uint64, err error) {
	f := &locuspb.ClusterFacts{}
	data, err := vfs.ReadFile(l.Dir.FS, l.Dir.File(keyspacesFile))
	if err = cmp.Or(err, proto.Unmarshal(data, f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.Log.Warn("the saved keyspaces can't be read", "error", err)
		f.Reset()
	}
	var newest uint32
	for _, k := range f.Keyspaces {
		newest = max(newest, k.Id)
	}
	recorded, err := placement.RecordedKeyspaces(l.Store.ReadSystem)
	all := append(f.Keyspaces, slices.DeleteFunc(recorded, func(k *locuspb.Keyspace) bool { return k.Id <= newest })...)
	slices.SortFunc(all, func(a, b *locuspb.Keyspace) int { return cmp.Compare(a.Id, b.Id) })
	return slices.DeleteFunc(all, (*locuspb.Keyspace).GetDropped), max(f.MapVersion, l.Map.Version()), err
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
		if err := Await(ctx, func(done func(error)) { l.Store.Exclude(req.Exclude, func() { done(nil) }) }); err != nil {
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
	if err = Await(ctx, func(done func(error)) { l.Store.Recover(step, puts, done) }); err == nil {
		l.Log.Info("recovery", "step", step.Kind, "range", cmp.Or(step.Replica.GetRangeId(), step.Descriptor_.GetRangeId()))
	}
	return err
}

// Await is placement.Await for a method without a result.
func Await(ctx context.Context, start func(done func(error))) error {
	_, err := placement.Await(ctx, func(done func(struct{}, error)) { start(func(err error) { done(struct{}{}, err) }) })
	return err
}
