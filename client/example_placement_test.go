package client_test

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// startZones starts a cluster of its own, with a node in each zone. Store 1 is in the first.
func startZones(zones ...string) (db *client.DB, stop func()) {
	inZones := locustest.Configure(func(i int, o *server.Options) { o.Zone = zones[i] })
	c := must(locustest.Start(ctx, locustest.Nodes(len(zones)), inZones, frequentHeartbeats))
	return c.DB, func() { done(c.Close()) }
}

func ExampleDB_DrainNode() {
	_, db := startNode()
	done(db.DrainNode(ctx, 1))
	var s client.NodeStatus = must(db.NodeStatus(ctx, 1))
	var first client.Obstacle = s.Unsafe[0]
	fmt.Println(s.Draining, s.SafeToStop, first.Range, first.Reason)

	done(db.RecommissionNode(ctx, 1))
	fmt.Println(must(db.NodeStatus(ctx, 1)).Draining)
	// Output:
	// true false 1 it has only 1 voter
	// false
}

func ExampleDB_DecommissionNode() {
	db, stop := startZones("a", "b")
	defer stop()
	var refused *client.InvalidArgumentError
	if errors.As(db.BeginDecommission(ctx, 2), &refused) {
		fmt.Println(refused.Reason)
	}
	done(db.AlterKeyspace(ctx, "default", client.KeyspaceChange{Replicas: 1}))
	done(db.DecommissionNode(ctx, 2))
	fmt.Println(must(db.NodeStatus(ctx, 2)).State, len(must(db.Nodes(ctx))))
	// Output:
	// keyspace default has 3 replicas and 1 node would be left: add a node, or alter it to --replicas 1 if it need not survive a failure
	// left 1
}

func ExampleDB_AlterKeyspace() {
	db, stop := startZones("a")
	defer stop()
	done(db.AlterKeyspace(ctx, "default", client.KeyspaceChange{Replicas: 1, Zones: []string{"a"}, LeaseZone: new("a")}))
	info := must(db.Keyspace("default").Info(ctx))
	fmt.Println(info.Replicas, info.Zones(), info.LeaseZone)
	// Output: 1 [a] a
}

func ExampleDB_ExplainRange() {
	db, ks := newKeyspace("explained", client.KeyspaceOptions{})
	split := must(ks.Split(ctx, []byte("m")))
	var e client.RangeExplanation = must(db.ExplainRange(ctx, split.Left))
	fmt.Printf("%s\n%s: %s\n", e.Wanted, e.Next, e.Waits)

	var steps []client.PlacementStep
	steps, _, err := db.PlacementLog(ctx, client.PlacementLogOptions{Range: split.Left, Limit: 1})
	done(err)
	fmt.Println(steps[0].Reason)
	// Output:
	// 3 replicas; it has 1 voter
	// add a replica: no other node is up and has room for it: add a node
	// asked for
}

func ExampleDB_KeyspaceSizes() {
	db, _ := newKeyspace("limited", client.KeyspaceOptions{Quota: 10 << 30})
	var sizes []client.KeyspaceSize = must(db.KeyspaceSizes(ctx))
	for _, k := range sizes {
		if k.Quota > 0 {
			fmt.Println(k.Name, "has", k.Bytes, "of", k.Quota, "bytes")
		}
	}
	// Output: limited has 0 of 10737418240 bytes
}
