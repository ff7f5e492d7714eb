package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestLostMajorities: the status names the nodes that would bring lost majorities back, and not those whose replicas
// are elsewhere by now.
func TestLostMajorities(t *testing.T) {
	on := func(stores ...client.StoreID) (r client.RangeInfo) {
		r.Keyspace = "orders"
		for _, s := range stores {
			r.Replicas = append(r.Replicas, client.ReplicaInfo{Store: s, Role: "voter"})
		}
		return r
	}
	nodes := []client.NodeInfo{{Store: 1, State: "up"}, {Store: 2, State: "dead", Address: "b:1"}, {Store: 3, State: "suspect", Address: "c:1"}, {Store: 4, State: "up"}, {Store: 5, State: "dead"}}
	require.Empty(t, lostMajorities([]client.RangeInfo{on(1, 2, 4), on(1)}, nodes))
	require.Equal(t, "lost by 2 ranges: start s2 (b:1) or s3 (c:1) again", lostMajorities([]client.RangeInfo{on(1, 2, 3), on(4, 2, 1), on(2)}, nodes))
	replaced := append(nodes, client.NodeInfo{Store: 10, State: "up", Address: "b:1"})
	require.Equal(t, "lost by 1 range: start s2 (from its old disk: s10 runs at its address b:1) or s3 (c:1) again",
		lostMajorities([]client.RangeInfo{on(1, 2, 3)}, replaced))
	withLearner := on(2, 4, 1)
	withLearner.Replicas = append(withLearner.Replicas, client.ReplicaInfo{Store: 5, Role: "learner"})
	require.Empty(t, lostMajorities([]client.RangeInfo{withLearner}, nodes))
	dropped := on(2, 3, 1)
	dropped.Keyspace = ""
	require.Empty(t, lostMajorities([]client.RangeInfo{dropped, on(1)}, nodes))
	require.NotEmpty(t, lostMajorities([]client.RangeInfo{on(1), dropped}, nodes), "no keyspace can be created")
}

func TestLargestKeyspaces(t *testing.T) {
	largest := []client.KeyspaceSize{
		{KeyspaceInfo: client.KeyspaceInfo{Name: "locks"}, Bytes: 2000},
		{KeyspaceInfo: client.KeyspaceInfo{Name: "queues"}, Bytes: 1000},
		{KeyspaceInfo: client.KeyspaceInfo{Name: "empty"}},
	}
	require.Equal(t, []Warning{{"disks", []string{
		`the largest keyspaces are locks (2.0 kB), queues (1.0 kB); "locus keyspace list" has all sizes`,
	}}}, Warnings(client.Status{Largest: largest}, nil, nil))
}

// TestFullDisk: the text about a node whose disk is nearly full matches the state of its replicas.
func TestFullDisk(t *testing.T) {
	full := func(f client.FullStore) string {
		f.Store = 4
		f.AvailableBytes = 1e9
		f.MinFreeBytes = 2e9
		return fullDisk(f, 0)
	}
	const begin = "s4 has 1.0 GB free and needs 2.0 GB (--min-free-bytes): "
	require.Equal(t, begin+"no range has a replica there any more; make room on its disk, and some come back", full(client.FullStore{}))
	require.Equal(t, begin+"its replicas move to other nodes; make room on its disk, and they come back", full(client.FullStore{Replicas: 1}))
	require.Equal(t, begin+"no other node can take all of its replicas, because each has too little room or other replicas of the same ranges; add a node, or make room on its disk",
		full(client.FullStore{Replicas: 3, Stuck: true, SystemStays: true}))
	require.Equal(t, begin+"only the system range has a replica there, which no other node can take, and goes on taking writes; "+
		"make room on its disk, and others come back", full(client.FullStore{Replicas: 1, SystemStays: true}))
	require.Equal(t, begin+"its replicas move to other nodes, all but that of the system range; make room on its disk, and they come back",
		full(client.FullStore{Replicas: 2, SystemStays: true}))
	require.Contains(t, fullDisk(client.FullStore{Replicas: 3, Stuck: true}, 3), "; add 3 nodes, or make room")
}

// TestNoRoomForReplicas: if ranges lack replicas because no disk has room for them, the state names those disks.
func TestNoRoomForReplicas(t *testing.T) {
	s := healthy
	s.Ranges = 3
	s.WantedReplicas = 3
	s.UnderReplicated = 2
	require.Equal(t, "2 of 3 ranges have fewer replicas than they want", Missing(s, nil))
	s.WithoutRoom = []client.FullStore{{Store: 2, AvailableBytes: 12e9, MinFreeBytes: 13e9}, {Store: 3}}
	require.Equal(t, "2 of 3 ranges have fewer replicas than they want: no room on the disk of s2 and s3", Missing(s, nil))
	w := Warnings(s, nil, nil)
	require.Len(t, w, 1)
	require.Len(t, w[0].Lines, 2)
	require.Contains(t, w[0].Lines[0], "s2 has 12.0 GB free and needs 13.0 GB (--min-free-bytes and a margin) for a replica that ranges lack")
}

// TestWarnings: the most urgent comes first, and a cluster without problems has none.
func TestWarnings(t *testing.T) {
	require.Empty(t, Warnings(healthy, nil, nil))
	s := client.Status{
		NearlyFull: []client.StoreID{1, 4}, Full: []client.FullStore{{Store: 1}, {Store: 4}}, ClockOff: []client.StoreID{2},
		CrowdedRanges: []client.RangeID{7, 9}, Holds: 2, OldestHold: 1 << 16,
	}
	ranges := []client.RangeInfo{{Replicas: []client.ReplicaInfo{{Store: 3, Role: "voter"}}}}
	all := Warnings(s, ranges, nil)
	var about []string
	for _, w := range all {
		about = append(about, w.About)
	}
	require.Equal(t, []string{"majority", "disks", "clocks", "sessions", "holds"}, about)
	require.Equal(t, "lost by 1 range: start s3 (address not known) again", all[0].Lines[0])
	require.Len(t, all[1].Lines, 3)
	require.Contains(t, all[1].Lines[0], "nearly full on s1 s4:")
	require.Contains(t, all[2].Lines[0], "off on s2:")
	require.Contains(t, all[3].Lines[0], "of range 7 9 take half")
}

// TestEndingCertificates: nodes whose certificates end together share a line.
func TestEndingCertificates(t *testing.T) {
	end := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	soon := &client.CertificateInfo{Expires: end, ExpiresSoon: true, AuthorityExpires: end.AddDate(1, 0, 0)}
	nodes := []client.NodeInfo{
		{Store: 1, Certificate: soon}, {Store: 2}, {Store: 3, Certificate: soon}, {Store: 4, Certificate: soon, State: "dead"},
		{Store: 5, Certificate: &client.CertificateInfo{Expires: end, AuthorityExpires: end, AuthorityExpiresSoon: true}},
	}
	require.Equal(t, []client.StoreID{1, 3, 5}, Ending(nodes))
	require.Equal(t, []Warning{{"certs", []string{
		"the CA certificate of s5 expires at 2030-01-02T03:04:05Z, and no new connection works after that: replace it on all nodes and clients",
		"the certificates of s1 s3 expire at 2030-01-02T03:04:05Z: replace the files, no restart is needed",
	}}, {"stores", []string{lifeOf(client.Status{}, nodes[3])}}}, Warnings(client.Status{}, nil, nodes))
}

// TestEndedCertificate: a live node whose certificate has expired takes no new connection, so the cluster is not healthy.
func TestEndedCertificate(t *testing.T) {
	past, later := time.Now().Add(-time.Hour).Truncate(time.Second), time.Now().Add(time.Hour)
	nodes := []client.NodeInfo{
		{Store: 1, State: "up", Certificate: &client.CertificateInfo{Expires: later, ExpiresSoon: true}},
		{Store: 2, State: "up"},
		{Store: 3, State: "up", Certificate: &client.CertificateInfo{Expires: past, ExpiresSoon: true}},
		{Store: 4, State: "dead", Certificate: &client.CertificateInfo{Expires: past, ExpiresSoon: true}},
		{Store: 5, State: "up", Certificate: &client.CertificateInfo{Expires: later, AuthorityExpires: past, AuthorityExpiresSoon: true}},
	}
	require.Equal(t, "the certificate of s3 and s5 has expired", Missing(healthy, nodes))
	at := past.UTC().Format(time.RFC3339)
	lines := endingCertificates(nodes)
	require.Equal(t, "the CA certificate of s5 expired at "+at+", and no new connection works: replace it on all nodes and clients", lines[0])
	require.Equal(t, "the certificates of s3 expired at "+at+", and no new connection to them works: replace the files, no restart is needed", lines[1])
}

// TestTimestampsAhead: a cluster whose records don't expire must not look as if nothing were wrong. A single clock that is behind has
// its own warning.
func TestTimestampsAhead(t *testing.T) {
	nodes := []client.NodeInfo{{State: "up"}, {State: "up", ClockOff: true, TimestampsAhead: 2 * time.Hour}}
	require.Empty(t, Warnings(client.Status{}, nil, nodes))
	nodes[0].TimestampsAhead = 59 * time.Minute
	require.Contains(t, Warnings(client.Status{}, nil, nodes)[0].Lines[0], "timestamps are 59m0s ahead")
}

// In a large cluster, the warning of lost majorities does without the list of all ranges.
func TestLostMajoritiesOfALargeCluster(t *testing.T) {
	s := client.Status{Ranges: 100, Unavailable: 7, FaultTolerance: &client.FaultTolerance{WithoutMajority: 7}}
	require.True(t, NeedsRanges(s))
	s.Ranges = 100_000
	require.False(t, NeedsRanges(s))
	nodes := []client.NodeInfo{{Store: 1, State: "up"}, {Store: 2, State: "suspect", Address: "b:1"}, {Store: 3, State: "dead", Address: "c:1"}}
	require.Equal(t, "lost by 7 ranges: start s2 (b:1) or s3 (c:1) again", Warnings(s, nil, nodes)[0].Lines[0])
}
