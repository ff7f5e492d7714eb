package recoverer

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/datadir"
)

// TestSavedKeyspaces: the files have every change as soon as the map has it, and most changes do not rewrite all keyspaces.
func TestSavedKeyspaces(t *testing.T) {
	l := &Local{Map: &clustermap.Map{}, Dir: &datadir.Dir{Path: "/", FS: vfs.NewMemory()}, Log: slog.New(slog.DiscardHandler)}
	const changes = 400
	rewrites := 0
	for id := uint32(1); id <= changes; id++ {
		p := &locuspb.MapPage{Keyspaces: []*locuspb.Keyspace{{Id: id, Name: fmt.Sprint("k", id)}}}
		if id%10 == 0 {
			p.Erased = []uint32{id - 5}
		}
		r := &locuspb.HeartbeatResponse{MapVersion: uint64(id), Page: p, Nodes: []*locuspb.NodeInfo{{StoreId: 1}}}
		l.Map.Apply(r)
		l.SaveKeyspaces(r)
		saved, version := l.readSaved()
		require.EqualValues(t, id, version)
		for id, k := range saved {
			if k.Dropped {
				delete(saved, id)
			}
		}
		require.Len(t, saved, len(l.Map.Keyspaces()))
		require.Equal(t, p.Keyspaces[0].Name, saved[id].GetName())
		if l.read(keyspacesFile).MapVersion == version {
			rewrites++
		}
	}
	require.Less(t, rewrites, changes/5)
}
