//go:build integration

package browsertest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/web"
)

// cluster answers as a cluster does, with what a test has put into it.
type cluster struct {
	status client.Status
	nodes  []client.NodeInfo
	ranges []client.RangeInfo
	stats  client.FunctionReport
	jobs   []client.JobStatus
}

func (c *cluster) Status(context.Context) (client.Status, error)      { return c.status, nil }
func (c *cluster) Nodes(context.Context) ([]client.NodeInfo, error)   { return c.nodes, nil }
func (c *cluster) Ranges(context.Context) ([]client.RangeInfo, error) { return c.ranges, nil }
func (c *cluster) Keyspaces(context.Context) ([]client.KeyspaceInfo, error) {
	return nil, nil
}
func (c *cluster) Functions(context.Context) ([]client.FunctionInfo, error) {
	return nil, nil
}
func (c *cluster) FunctionStats(context.Context, string, ...client.StatsOption) (client.FunctionReport, error) {
	return c.stats, nil
}

func (c *cluster) Jobs(context.Context) ([]client.JobStatus, error) { return c.jobs, nil }

func (c *cluster) open(context.Context) (web.Cluster, error) { return c, nil }

// newCluster has three nodes and one range for each key in starts, and for the start of the keyspace.
func newCluster(keyspace string, starts ...string) *cluster {
	c := &cluster{}
	c.status = client.Status{ClusterID: "5f0c2a1e-9c3e-4d1f-8d1e-0a9c6b1f2e3d", Store: 2, Version: "1.2.3", LiveNodes: 3, WantedReplicas: 3, Keyspaces: 1, Ranges: uint64(len(starts) + 1)}
	for id := client.StoreID(1); id <= 3; id++ {
		c.nodes = append(c.nodes, client.NodeInfo{
			Store: id, State: "up", Address: fmt.Sprintf("10.0.0.%d:7400", id), HTTPAddress: fmt.Sprintf("127.0.0.1:2740%d", id), Version: "1.2.3",
			Replicas: uint64(len(starts) + 1), Leases: uint64(len(starts)+1) / 3, UsedBytes: 41e9, AvailableBytes: 160e9, CapacityBytes: 250e9,
			ClockOffset: time.Duration(id) * time.Millisecond, SinceHeartbeat: 400 * time.Millisecond,
		})
	}
	random := rand.New(rand.NewPCG(1, 2))
	var start []byte
	for i := range len(starts) + 1 {
		r := client.RangeInfo{
			ID: client.RangeID(10 + i), Keyspace: keyspace, Start: start, Leaseholder: client.StoreID(1 + i%3),
			Bytes: uint64(40e6 + random.Float64()*50e6), Records: 400_000, Requests: uint64(2 * random.ExpFloat64() * random.ExpFloat64() * 20),
		}
		if i < len(starts) {
			start = []byte(starts[i])
			r.End = start
		}
		for _, n := range c.nodes {
			r.Replicas = append(r.Replicas, client.ReplicaInfo{Store: n.Store, ID: uint64(n.Store), Role: "voter"})
		}
		c.ranges = append(c.ranges, r)
	}
	return c
}

// damagedCluster has six ranges. Range 11 is damaged on store 3, range 13 is unclear, and store 2 is of an earlier release.
func damagedCluster() *cluster {
	c := newCluster("orders", "d", "g", "k", "o", "t")
	c.status.Damage = []client.Damage{{Range: 11, Store: 3}}
	c.nodes[0].Checks = &client.NodeChecks{Equal: 1, Unclear: []client.RangeID{13}, Oldest: 3 * time.Hour}
	c.nodes[2].Checks = &client.NodeChecks{Equal: 1, Unchecked: 1, Damaged: []client.RangeID{11}, Oldest: time.Minute}
	return c
}

func someJobs() []client.JobStatus {
	var list []client.JobStatus
	for i := range 7 {
		list = append(list, client.JobStatus{
			ID: fmt.Sprint("night-", i), Keyspace: "sessions", Work: "delete", State: client.JobSucceeded, Visited: 52_000, Changed: 48_113,
			Ended: time.Unix(int64(1000+i), 0),
		})
	}
	return append(list,
		client.JobStatus{ID: "orders-v2", Keyspace: "orders", Work: "migrate", State: client.JobRunning, Visited: 700_000, Changed: 650_120, Total: 1_200_000},
		client.JobStatus{
			ID: "stuck", Keyspace: "orders", Work: "reprice", State: client.JobPaused, Visited: 1017, Skipped: 10, Total: 1_200_000,
			Key: []byte("eu/17"), Err: errors.New("<img src=x>" + strings.Repeat("long", 60)),
		})
}

func manyStarts() (starts []string) {
	for i := range 9_999 {
		starts = append(starts, fmt.Sprintf("customer/%08d/orders", (i+1)*7919))
	}
	return starts
}
