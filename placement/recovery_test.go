package placement

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/topology"
)

func TestN8RecordsCatchUp(t *testing.T) {
	outdated := []*locuspb.Mutation{
		putNumber(keyNextKeyspace, 3), putMessage(spaceKey("o"), &locuspb.Keyspace{Name: "o", Id: 2}),
	}
	for _, records := range [][]*locuspb.Mutation{nil, outdated} {
		read := ReadRecords(func(span keys.Span, f func(key, value []byte) error) error {
			for _, m := range records {
				if span.Contains(m.Key) {
					require.NoError(t, f(m.Key, m.Value))
				}
			}
			return nil
		})
		puts, err := RecoveredRecords(read, &locuspb.ClusterFacts{
			Nodes: []*locuspb.NodeInfo{{StoreId: 7, NodeId: "late"}}, Keyspaces: []*locuspb.Keyspace{{Name: "o", Id: 5}},
			MapVersion: 1e6 << 32, ClusterVersion: 6, MaxRangeId: 1e6, MaxStoreId: 1000, MaxKeyspaceId: 1e6,
		})
		require.NoError(t, err)
		replaced := records != nil
		records = append(records, puts...)
		c, err := read.catalog()
		require.NoError(t, err)
		require.Greater(t, min(c.driverTerm, c.nextRange, c.nextKeyspace), uint64(1e6+1000))
		require.Greater(t, c.nextStore, uint64(1010))
		require.EqualValues(t, 6, c.version.at)
		require.EqualValues(t, 7, c.byNode["late"])
		require.EqualValues(t, 5, c.spaces["o"].Id)
		require.Contains(t, c.spaces, defaultKeyspace)
		require.Equal(t, replaced, c.spaces["recovered-2"] != nil)
	}
}

// If a rename is undone, the name means the replaced keyspace again, whose data has been erased.
func TestN8ARenameIsKept(t *testing.T) {
	for _, c := range []struct{ recorded, mapped, want string }{
		{"restored-o", "o", "o"}, {"restoring-o", "o", "o"}, {"restoring-o", "restored-o", "restored-o"},
		{"restored-o", "restoring-o", "restored-o"}, {"p", "restored-o", "p"},
	} {
		records := make(map[string]*locuspb.Mutation)
		write := func(all ...*locuspb.Mutation) {
			seen := map[string]bool{}
			for _, m := range all {
				require.False(t, seen[string(m.Key)], "%q is twice in a batch", m.Key)
				seen[string(m.Key)] = true
				records[string(m.Key)] = m
			}
		}
		read := ReadRecords(func(span keys.Span, f func(key, value []byte) error) error {
			for _, m := range records {
				if span.Contains(m.Key) && !m.Delete {
					require.NoError(t, f(m.Key, m.Value))
				}
			}
			return nil
		})
		write(putNumber(keyNextKeyspace, 4), putMessage(spaceKey("o"), &locuspb.Keyspace{Name: "o", Id: 2}),
			putMessage(spaceKey(c.recorded), &locuspb.Keyspace{Name: c.recorded, Id: 3, LeaseZone: "a", Creating: true, CreatedBy: 7}))
		writes, err := RecoveredRecords(read, &locuspb.ClusterFacts{Keyspaces: []*locuspb.Keyspace{{Name: c.mapped, Id: 3, LeaseZone: "a"}}})
		require.NoError(t, err)
		write(writes...)
		got, err := read.catalog()
		require.NoError(t, err)
		require.EqualValues(t, 3, got.spaces[c.want].GetId(), c)
		require.False(t, locality.BeingPlaced(got.spaces[c.want]), "it may have data, which backups must not leave out")
		require.Len(t, got.spaces, 3, "both keyspaces and the default one have one name each")
	}
}

func TestSpareVoters(t *testing.T) {
	roles := map[rune]topology.Role{'v': topology.Voter, 'x': topology.Voter, 'l': topology.Learner, 'i': topology.VoterIncoming}
	for replicas, spare := range map[string]int{"v": 0, "vv": 0, "vx": -1, "vvv": 1, "vvx": 0, "vvl": 0, "vii": 0, "vvvv": 1, "vvvvv": 2} {
		d := &topology.Descriptor{}
		for _, c := range replicas {
			r := topology.Replica{Role: roles[c]}
			if c != 'x' { // x is down
				r.Store = 1
			}
			d.Replicas = append(d.Replicas, r)
		}
		require.Equal(t, spare, spareVoters(d, onStore(1)), replicas)
	}
}

// A recovery may recreate the ranges of a strict keyspace in any region. The keyspace then takes no writes, but stays in backups.
func TestL45RecoveryClosesAStrictKeyspaceThatIsOutside(t *testing.T) {
	w := newWorld(t, 1, false)
	w.operated("a", "b", "c")
	w.driver.step(func(d *core) {
		d.cat.putSpace(&locuspb.Keyspace{Name: "k", Id: 2, Zones: []string{"lost"}, Strict: true, CreatedBy: 7})
	})
	require.NoError(t, w.ask(func(d *Driver, done func(error)) { d.FinishRecovery(nil, done) }))
	w.run(time.Minute)
	ks, err := w.driver.LookupKeyspace("k")
	require.NoError(t, err)
	require.True(t, ks.Creating)
	require.False(t, locality.BeingPlaced(ks))
}
