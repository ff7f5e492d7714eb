package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// withRegions calls f under the lock of a driver that has three nodes in region eu, one in us, and the keyspace k.
func withRegions(t *testing.T, f func(d *core)) {
	w := newWorld(t, 1, false)
	w.operated("a", "b", "c", "d")
	w.driver.step(func(d *core) {
		for i, region := range []string{"eu", "eu", "eu", "us"} {
			d.cl.nodes[ids.StoreID(i+1)].info.Region = region
		}
		f(d)
	})
}

func TestRulesThatAreRefused(t *testing.T) {
	withRegions(t, func(d *core) {
		for want, req := range map[string]*locuspb.CreateKeyspaceRequest{
			`no node is in region "ap": the regions are eu and us`:     {Name: "n", Regions: []string{"ap"}},
			`no node is in region ""`:                                  {Name: "n", Regions: []string{""}},
			"its regions have 1 node: add nodes, or give more regions": {Name: "n", Regions: []string{"us"}},
			"only in eu: alter --lease-region or --regions too":        {Name: "n", Regions: []string{"eu"}, LeaseRegion: "us"},
			"leases in zone d, but no node there":                      {Name: "n", Regions: []string{"eu"}, LeaseZone: "d"},
			"strict without regions or zones":                          {Name: "n", Strict: true},
			"exists with other placement rules":                        {Name: "k", LeaseRegion: "eu"},
		} {
			_, _, err := d.prepareCreate(req)
			require.ErrorContains(t, err, want)
		}
		d.cat.version.at = version.Regions - 1
		_, _, err := d.prepareCreate(&locuspb.CreateKeyspaceRequest{Name: "n", LeaseZone: "a"})
		require.ErrorContains(t, err, "version 19")
		for _, req := range []*locuspb.AlterKeyspaceRequest{
			{Name: "k", Changes: []string{api.AlterLeaseRegion}, LeaseRegion: "eu"},
			{Name: locality.System, Changes: []string{api.AlterLeaseZone}, LeaseZone: "a"},
		} {
			_, err = d.prepareAlter(req)
			require.ErrorContains(t, err, "version 19")
		}
	})
}

func TestL46IndexesFollowTheirTable(t *testing.T) {
	withRegions(t, func(d *core) {
		d.cat.putSpace(&locuspb.Keyspace{Name: "k-indexes", Id: 3, LeaseZone: "d"})
		d.cat.putSpace(&locuspb.Keyspace{Name: "restored-k", Id: 4})
		alter := func(name string, strict bool) error {
			all, err := d.prepareAlter(&locuspb.AlterKeyspaceRequest{
				Name: name, Changes: []string{api.AlterRegions, api.AlterStrict}, Regions: []string{"eu"}, Strict: strict,
			})
			for i := 0; err == nil && i < len(all); i++ {
				d.cat.putAltered(all[i])
			}
			return err
		}
		rename := func() (*locuspb.Keyspace, error) {
			renamed, _, err := d.prepareRename(&locuspb.RenameKeyspaceRequest{From: "restored-k", To: "k", Replace: 2}, nil)
			return renamed, err
		}
		require.NoError(t, alter("k", false))
		require.Empty(t, d.cat.spaces["k-indexes"].Regions, "its own preferences stay")
		require.NoError(t, alter("k", true))
		require.Equal(t, locality.Rules{Regions: []string{"eu"}, Strict: true}, locality.RulesOf(d.cat.spaces["k-indexes"]))
		require.ErrorContains(t, alter("k-indexes", false), "must be too")
		_, err := rename()
		require.ErrorContains(t, err, "strictly bound to region eu")

		require.NoError(t, alter("k", false))
		require.False(t, d.cat.spaces["k-indexes"].Strict)
		renamed, err := rename()
		require.NoError(t, err)
		require.Equal(t, []string{"eu"}, renamed.Regions)

		require.NoError(t, alter("k", true))
		d.cat.drop(d.droppedKeyspace(d.cat.spaces["k"]))
		require.True(t, d.rulesOf(&rangeState{desc: &topology.Descriptor{Span: keys.KeyspaceSpan(2)}}).Strict, "its data is not erased yet")
	})
}

func TestRecoveryKeepsRulesThatTheSurvivorMissed(t *testing.T) {
	read := ReadRecords(func(_ keys.Span, f func(key, value []byte) error) error {
		m := putMessage(spaceKey("k"), &locuspb.Keyspace{Name: "k", Id: 2})
		require.NoError(t, f(m.Key, m.Value))
		return f(recordKey(keyNextKeyspace), number(3))
	})
	bound := &locuspb.Keyspace{Name: "k", Id: 2, Regions: []string{"eu"}, Strict: true}
	writes, err := RecoveredRecords(read, &locuspb.ClusterFacts{Keyspaces: []*locuspb.Keyspace{bound}})
	require.NoError(t, err)
	require.Contains(t, writes, putMessage(spaceKey("k"), bound))
}

func TestL46IndexesKeepTheirReplicasAndTheirOwnBinding(t *testing.T) {
	withRegions(t, func(d *core) {
		alter := func(replicas uint32, regions ...string) error {
			all, err := d.prepareAlter(&locuspb.AlterKeyspaceRequest{
				Name: "k", Changes: []string{api.AlterRegions, api.AlterStrict, api.AlterReplicas},
				Regions: regions, Strict: regions != nil, Replicas: replicas,
			})
			for i := 0; err == nil && i < len(all); i++ {
				d.cat.putAltered(all[i])
			}
			return err
		}
		d.cat.putSpace(&locuspb.Keyspace{Name: "k-indexes", Id: 3})
		require.NoError(t, alter(1, "us"))
		require.EqualValues(t, 1, d.cat.spaces["k-indexes"].Replicas)
		temporary := &locuspb.Keyspace{Name: keys.RestoringPrefix + "0123abcd-k"}
		d.inheritRules(temporary)
		require.True(t, temporary.Strict)
		require.NoError(t, alter(3))
		require.EqualValues(t, 3, d.cat.spaces["k-indexes"].Replicas)

		d.cat.putSpace(&locuspb.Keyspace{Name: "k-indexes", Id: 3, Regions: []string{"eu"}, Strict: true})
		require.ErrorContains(t, alter(1, "us"), "must be too")
	})
}

func TestAuditNeedsItsVersion(t *testing.T) {
	var created error
	withRegions(t, func(d *core) {
		d.cat.version.at = version.Erasure - 1
		_, err := d.prepareAlter(&locuspb.AlterKeyspaceRequest{Name: "k", Changes: []string{api.AlterAudited}, Audited: true})
		require.ErrorContains(t, err, "version 20")
		d.create(&locuspb.CreateKeyspaceRequest{Name: "n", Audited: true}, func(_ *locuspb.Keyspace, err error) { created = err })
	})
	require.ErrorContains(t, created, "version 20")
}
