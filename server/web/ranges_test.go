package web

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestHoles: parts of a keyspace of which no range is known are on the map, at either end and in between.
func TestHoles(t *testing.T) {
	c := newCluster("orders", "b", "d", "f")
	c.ranges = c.ranges[1:3]
	c.ranges[1].Leaseholder = 0
	spaces, placed := mapOf(&c.facts)
	require.Len(t, placed, 1)
	require.Len(t, spaces, 1)
	require.Equal(t, []uint64{0, 11, 12, 0}, spaces[0].ID)
	require.Equal(t, []string{"", "b", "d", "f"}, spaces[0].Start)
	require.Equal(t, []int{unserved, served, unserved, unserved}, spaces[0].State)
}

// TestFewReplicas: a keyspace may want another number of replicas than the cluster, and a dead node's do not count.
func TestFewReplicas(t *testing.T) {
	c := newCluster("orders")
	c.ranges[0].Replicas = c.ranges[0].Replicas[:2]
	state := func() int {
		spaces, _ := mapOf(&c.facts)
		return spaces[0].State[0]
	}
	require.Equal(t, fewReplicas, state())
	c.keyspaces = []client.KeyspaceInfo{{Name: "orders", Replicas: 1}}
	require.Equal(t, served, state())
	c.keyspaces[0].Replicas = 2
	require.Equal(t, served, state())
	c.ranges[0].Replicas[1].Role = "learner"
	require.Equal(t, fewReplicas, state())
}

// TestBounds: a key is shown as it is, unless it is long. Then it still differs from the bounds beside it.
func TestBounds(t *testing.T) {
	long := strings.Repeat("tenant/", 100)
	for _, tc := range []struct{ name, key, before, behind, want string }{
		{"none", "", "", "a", ""},
		{"text", "eu/17", "", "", "eu/17"},
		{"HTML", "<img src=x>", "", "", "<img src=x>"},
		{"bytes", "\x00\xff", "", "", `\x00\xff`},
		{"a mark that turns the text around", "a\u202eb", "", "", `a\xe2\x80\xaeb`},
		{"long", long, "a", "z", strings.Repeat("tenant/", 100)[:64] + "…"},
		{"long, differing late", long + "17/x", long + "09", long + "28", "tenant/tenant/tenant" + "…" + long[len(long)-20:] + "17/x"},
		{"not within a character", strings.Repeat("ä", 40) + "b", "", "", strings.Repeat("ä", 32) + "…"},
		{"not within a character either", "x" + strings.Repeat("ä", 40), "", "", "x" + strings.Repeat("ä", 31) + "…"},
	} {
		got := (&keyspace{}).bound([]byte(tc.key), []byte(tc.before), []byte(tc.behind))
		require.Equal(t, tc.want, got, tc.name)
		require.True(t, utf8.ValidString(got))
	}
	hash := &keyspace{Hash: true}
	require.Equal(t, "bucket 16384", hash.bound([]byte{0x40, 0}, nil, nil))
	require.Equal(t, "bucket 16384, eu/", hash.bound([]byte("\x40\x00eu/"), nil, nil))
}

// BenchmarkClusterState: what a node does for an answer after the cluster has answered, with 10,000 ranges.
func BenchmarkClusterState(b *testing.B) {
	c := newCluster("orders", manyStarts()...)
	b.ReportAllocs()
	for b.Loop() {
		body, packed, err := newClusterState(&c.facts).pack()
		require.NoError(b, err)
		b.ReportMetric(float64(len(body)), "bytes")
		b.ReportMetric(float64(len(packed)), "packed-bytes")
	}
}

func manyStarts() (starts []string) {
	for i := range 9_999 {
		starts = append(starts, fmt.Sprintf("customer/%08d/orders", (i+1)*7919))
	}
	return starts
}

func TestRangesWhoseReplicasDiffer(t *testing.T) {
	v := newClusterState(&damagedCluster().facts)
	require.Equal(t, []int{served, differing, served, differing, served, served}, v.Keyspaces[0].State)
	require.NotEmpty(t, v.Missing)
}
