package recoverer

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
)

// Both files have a locuspb.ClusterFacts. The first has all keyspaces of a map. The second has those that have changed
// since, and counts only if its map version is higher.
const (
	keyspacesFile = "keyspaces"
	changesFile   = "keyspaces.changes"
)

// savedKeyspaces is what is in the files, and what has yet to be written.
type savedKeyspaces struct {
	list    []byte // the keyspaces in keyspacesFile; nil if changesFile is newer
	count   int    // of these keyspaces; 0: the file must be rewritten
	changes map[uint32]*locuspb.Keyspace
	due     bool
	failed  atomic.Bool // the last attempt to write them has failed
}

// SaveKeyspaces keeps the keyspaces of the map for a start without a quorum. It follows each answer that the map has
// taken over, and must not be called concurrently.
func (l *Local) SaveKeyspaces(r *locuspb.HeartbeatResponse) {
	s := &l.saved
	if s.changes == nil || len(r.Keyspaces) > 0 || r.Page.GetFirstKeyspaces() {
		s.count = 0
		s.changes = map[uint32]*locuspb.Keyspace{}
		s.due = true
	}
	for _, k := range r.Page.GetKeyspaces() {
		s.changes[k.GetId()], s.due = k, true
	}
	for _, id := range r.Page.GetErased() {
		s.changes[id], s.due = &locuspb.Keyspace{Id: id, Dropped: true}, true
	}

	complete := len(r.Nodes) > 0 // the nodes come with a new version of the map, and so with the last keyspace
	retry := s.failed.Load() && !r.Page.GetMoreKeyspaces()
	if !s.due || !complete && !retry {
		return
	}

	err := l.save()
	if err != nil && !s.failed.Load() {
		l.Log.Warn("saving the keyspaces failed, and is tried again with each heartbeat", "error", err)
	}
	s.due = err != nil
	s.failed.Store(err != nil)
}

// Unsaved reports whether the keyspaces could not be saved, so that a restart would forget a drop.
func (l *Local) Unsaved() bool { return l.saved.failed.Load() }

// save writes the changes, or all keyspaces if the changes exceed the square root of their number. That minimizes what is
// written for each change.
func (l *Local) save() error {
	s := &l.saved
	if n := len(s.changes); n*n < s.count {
		s.list = nil
		return l.write(changesFile, slices.Collect(maps.Values(s.changes)))
	}
	all := l.Map.Keyspaces()
	list, err := proto.Marshal(&locuspb.ClusterFacts{Keyspaces: all})
	if err == nil && !bytes.Equal(list, s.list) {
		err = l.write(keyspacesFile, all)
	}
	if err == nil {
		s.list = list
		s.count = len(all)
		s.changes = map[uint32]*locuspb.Keyspace{}
	}
	return err
}

func (l *Local) write(name string, list []*locuspb.Keyspace) error {
	facts := proto.CloneOf(&locuspb.ClusterFacts{Keyspaces: list, MapVersion: l.Map.Version()})
	for _, k := range facts.Keyspaces {
		k.SplitAt = nil // these are users' keys, and no erasure rewrites the file
	}
	data, err := proto.Marshal(facts)
	if err != nil {
		return err
	}
	return vfs.WriteFile(l.Dir.FS, l.Dir.File(name), data)
}

func (l *Local) read(name string) *locuspb.ClusterFacts {
	f := &locuspb.ClusterFacts{}
	data, err := vfs.ReadFile(l.Dir.FS, l.Dir.File(name))
	if err = cmp.Or(err, proto.Unmarshal(data, f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.Log.Warn("the saved keyspaces can't be read", "error", err)
		f.Reset()
	}
	return f
}

// readSaved returns the keyspaces in the files, dropped ones included, and the version of their map.
func (l *Local) readSaved() (_ map[uint32]*locuspb.Keyspace, version uint64) {
	byID := map[uint32]*locuspb.Keyspace{}
	changes := l.read(changesFile) // first, because the other file may be rewritten meanwhile
	for _, f := range []*locuspb.ClusterFacts{l.read(keyspacesFile), changes} {
		if f.MapVersion <= version {
			break
		}
		for _, k := range f.Keyspaces {
			byID[k.Id] = k
		}
		version = f.MapVersion
	}
	return byID, version
}

func newestOf(saved map[uint32]*locuspb.Keyspace) (newest uint32) {
	for id := range saved {
		newest = max(newest, id)
	}
	return newest
}

// Dropped returns a function that is like Map.Gone, but also knows the drops from before the node's start. The node has
// saved each drop for which the placement driver counts on it, and may not reach the driver again (rule L50).
func (l *Local) Dropped() func(ids.KeyspaceID) bool {
	saved, _ := l.readSaved()
	newest := newestOf(saved)
	return func(id ids.KeyspaceID) bool {
		k := saved[uint32(id)]
		earlier := k.GetDropped() || k == nil && uint32(id) < newest
		return l.Map.Gone(id) || earlier && !l.Map.Living(id)
	}
}

// Keyspaces returns the keyspaces that the node finds on its disk, and the version of the map that they are from: the
// saved ones, and newer ones in its replica of the system range.
func (l *Local) Keyspaces() (_ []*locuspb.Keyspace, mapVersion uint64, err error) {
	saved, version := l.readSaved()
	newest := newestOf(saved)
	recorded, err := placement.RecordedKeyspaces(l.Store.ReadSystem)
	all := slices.AppendSeq(slices.DeleteFunc(recorded, func(k *locuspb.Keyspace) bool { return k.Id <= newest }), maps.Values(saved))
	slices.SortFunc(all, func(a, b *locuspb.Keyspace) int { return cmp.Compare(a.Id, b.Id) })
	return slices.DeleteFunc(all, (*locuspb.Keyspace).GetDropped), max(version, l.Map.Version()), err
}
