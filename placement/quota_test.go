package placement

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// newSharedStore returns a store in a cluster that has quotas.
func newSharedStore(t *testing.T, rec *table) *oneStore {
	o := newOneStore(t, rec)
	o.core.cat.version.at, o.supports = version.Sharing, uint32(version.Sharing)
	o.round()
	return o
}

// createSplit creates a keyspace, and returns the reports of its ranges.
func (o *oneStore) createSplit(name string, quota uint64, ranges int) (reports []*locuspb.RangeReport) {
	req := &locuspb.CreateKeyspaceRequest{Name: name, QuotaBytes: quota}
	for i := 1; i < ranges; i++ {
		req.SplitAt = append(req.SplitAt, fmt.Appendf(nil, "%04d", i))
	}
	var made *locuspb.Keyspace
	o.CreateKeyspace(req, func(ks *locuspb.Keyspace, err error) { require.NoError(o.t, err); made = ks })
	o.rounds(100, func() bool { return made != nil })
	for _, r := range o.ranges {
		if id, _ := keys.KeyspaceOf(r.Descriptor_.Span.Start); id == ids.KeyspaceID(made.Id) {
			reports = append(reports, r)
		}
	}
	return reports
}

func (o *oneStore) overQuota(name string) bool {
	o.round()
	ks, err := o.LookupKeyspace(name)
	require.NoError(o.t, err)
	return ks.OverQuota
}

func (o *oneStore) setQuota(name string, quota uint64) {
	o.AlterKeyspace(&locuspb.AlterKeyspaceRequest{Name: name, Changes: []string{api.AlterQuota}, QuotaBytes: quota}, func(*locuspb.Keyspace, error) {})
}

func TestA10TheStateFollowsTheSize(t *testing.T) {
	o := newSharedStore(t, newTable())
	shop, other := o.createSplit("shop", 1000, 2), o.createSplit("other", 0, 1)
	other[0].ApproxBytes, shop[0].ApproxBytes = 5000, 700
	require.False(t, o.overQuota("shop"))
	require.Empty(t, o.QuotaUsage())

	shop[1].ApproxBytes = 300
	require.False(t, o.overQuota("shop"), "a keyspace may have all of its quota")
	require.Len(t, o.QuotaUsage(), 1)
	shop[1].ApproxBytes = 301
	require.True(t, o.overQuota("shop"))
	require.False(t, o.overQuota("other"))
	usage := o.QuotaUsage()[0]
	require.Equal(t, "shop 1001 1000", fmt.Sprint(usage.Object, " ", usage.Used, usage.Max))
	largest := o.LargestKeyspaces()
	require.Equal(t, "other 5000 shop 1001", fmt.Sprintf("%s %d %s %d", largest[0].Name, *largest[0].Bytes, largest[1].Name, *largest[1].Bytes))

	version := o.core.mapVersion()
	shop[1].ApproxBytes = 400
	require.True(t, o.overQuota("shop"))
	require.Equal(t, version, o.core.mapVersion(), "a size is no change of the map")

	shop[0].ApproxBytes = 0
	require.False(t, o.overQuota("shop"))
	require.Empty(t, o.QuotaUsage())
	o.setQuota("shop", 399)
	require.True(t, o.overQuota("shop"))
	o.setQuota("shop", 0)
	require.False(t, o.overQuota("shop"))
	require.Empty(t, o.QuotaUsage())
}

func TestA10ANewDriverWaitsForAllRanges(t *testing.T) {
	rec := newTable()
	o := newSharedStore(t, rec)
	shop := o.createSplit("shop", 1000, 2)
	shop[1].ApproxBytes = 2000
	require.True(t, o.overQuota("shop"))

	next := newOneStore(t, rec)
	next.core.cat.version.at, next.supports = version.Sharing, o.supports
	next.ranges = append(bootstrapped(1)[:2], shop[0])
	next.clock = o.clock
	for range 5 {
		require.True(t, next.overQuota("shop"))
	}
	shop[1].ApproxBytes = 10
	next.ranges = o.ranges
	require.False(t, next.overQuota("shop"))
}

func TestA10ARestoreIsExemptUntilItsRename(t *testing.T) {
	o := newSharedStore(t, newTable())
	o.createSplit("restored-shop", 1000, 1)[0].ApproxBytes = 2000
	require.False(t, o.overQuota("restored-shop"))
	o.RenameKeyspace(&locuspb.RenameKeyspaceRequest{From: "restored-shop", To: "shop"}, func(error) {})
	o.rounds(100, func() bool {
		o.has = map[uint64]uint64{1: o.core.mapVersion()}
		return o.core.cat.spaces["shop"].GetOverQuota()
	})
}

func TestA10NeedsItsVersion(t *testing.T) {
	o := newSharedStore(t, newTable())
	o.core.cat.version.at = version.Sharing - 1
	_, err := Await(context.Background(), func(done func(*locuspb.Keyspace, error)) {
		o.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: "shop", QuotaBytes: 1}, done)
	})
	require.ErrorContains(t, err, "13")
}
