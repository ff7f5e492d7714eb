package client_test

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

func ExampleDB_CreateKeyspace() {
	_, db := startNode()
	done(db.CreateKeyspace(ctx, "orders", client.KeyspaceOptions{
		Partition: client.PartitionHash, // spread evenly; PartitionRange, the default, keeps order
		Group:     client.GroupRule{Delimiter: '/', Depth: 1},
		SplitInto: 4,
	}))
	orders := db.Keyspace("orders")
	info := must(orders.Info(ctx))
	fmt.Println(orders.Name(), info.Partition == client.PartitionHash, info.Group.Depth)
	fmt.Println(len(must(orders.Ranges(ctx))))

	listed := slices.ContainsFunc(must(db.Keyspaces(ctx)), func(k client.KeyspaceInfo) bool { return k.Name == "orders" })
	fmt.Println(listed)
	// Output:
	// orders true 1
	// 4
	// true
}

func ExampleDB_DropKeyspace() {
	db, ks := newKeyspace("scratch", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("k"), []byte("v")))
	done(db.DropKeyspace(ctx, "scratch"))

	_, err := ks.Get(ctx, []byte("k"))
	var missing *client.KeyspaceNotFoundError
	fmt.Println(errors.As(err, &missing))
	// Output: true
}

func ExampleKeyspace_Split() {
	_, ks := newKeyspace("split", client.KeyspaceOptions{})
	split := must(ks.Split(ctx, []byte("m")))
	for _, r := range must(ks.Ranges(ctx)) {
		fmt.Printf("[%s,%s) %v %v\n", r.Start, r.End, r.ID == split.Left, r.ID == split.Right)
	}
	fmt.Printf("%s\n", split.Key)
	// Output:
	// [,m) true false
	// [m,) false true
	// m
}

// SplitRange splits a range, given by its id, in the middle of its records.
func ExampleDB_SplitRange() {
	db, ks := newKeyspace("middle", client.KeyspaceOptions{})
	for i := range 10 {
		must(ks.Put(ctx, fmt.Appendf(nil, "k%d", i), []byte("v")))
	}
	split := must(db.SplitRange(ctx, must(ks.Ranges(ctx))[0].ID))
	fmt.Printf("%s\n", split.Key)
	// Output: k5
}

func ExampleDB_Ranges() {
	db, ks := newKeyspace("ranges", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("g")}})
	must(ks.Put(ctx, []byte("k"), []byte("v")))
	for _, r := range must(db.Ranges(ctx)) {
		if r.Keyspace == "ranges" || r.Keyspace == "(system)" {
			fmt.Printf("%s [%s,%s) %d %s\n", r.Keyspace, r.Start, r.End, len(r.Replicas), r.Replicas[0].Role)
		}
	}
	// Output:
	// (system) [,) 1 voter
	// ranges [,g) 1 voter
	// ranges [g,) 1 voter
}

// Ranges merge only if they were not written within the retention window.
func ExampleDB_MergeRange() {
	db, ks := newKeyspace("merge", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("g")}})
	must(ks.Put(ctx, []byte("k"), []byte("v")))
	err := db.MergeRange(ctx, must(ks.Ranges(ctx))[0].ID)
	fmt.Println(errors.As(err, new(*client.InvalidArgumentError)), len(must(ks.Ranges(ctx))))
	// Output: true 2
}

func ExampleDB_HotKeys() {
	db, ks := newKeyspace("hot-keys", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("front-page"), []byte("news")))
	var hot client.HotKeys
	for len(hot.Busiest) == 0 { // requests are sampled, so it takes some before a key is listed
		must(ks.Get(ctx, []byte("front-page")))
		hot = must(db.HotKeys(ctx, "hot-keys"))
	}
	fmt.Printf("%s is busy, and %d keys are contended\n", hot.Busiest[0].Key, len(hot.Contended))
	// Output: front-page is busy, and 0 keys are contended
}

func ExampleDB_TransferRange() {
	db, ks := newKeyspace("transfer", client.KeyspaceOptions{})
	r := must(ks.Ranges(ctx))[0]
	nodes := must(db.Nodes(ctx))
	fmt.Println(db.TransferRange(ctx, r.ID, nodes[0].Store)) // which leads it already
	// Output: <nil>
}

func ExampleDB_Status() {
	_, db := startNode()
	s := must(db.Status(ctx))
	fmt.Println(s.LiveNodes, s.DeadNodes, s.Unavailable, s.UnderReplicated)
	for _, n := range must(db.Nodes(ctx)) {
		fmt.Println(n.State, n.Store == s.Store, n.ID == s.NodeID, n.Address == s.DriverAddress)
	}
	// Output:
	// 1 0 0 0
	// up true true true
}

func ExampleAuth() {
	c := must(locustest.Start(ctx, locustest.Permissions())) // TLS, and c.DB is an administrator
	defer c.Close()
	auth := c.DB.Auth()
	read := client.Grant{Permission: client.PermissionRead, Keyspace: "default", Prefix: []byte("eu/")}
	must(auth.CreateUser(ctx, "shop", read))
	token := must(auth.CreateToken(ctx, "shop", time.Hour))

	db := must(client.Open(ctx, client.Options{Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(token.Secret)}))
	defer db.Close()
	fmt.Println(must(db.Auth().WhoAmI(ctx)).User.Grants)

	_, err := db.Keyspace("default").Put(ctx, []byte("eu/1"), []byte("paid"))
	if denied, ok := errors.AsType[*client.DeniedError](err); ok {
		fmt.Println(denied.Needs.Command(denied.User))
		must(auth.Grant(ctx, denied.User, denied.Needs))
	}
	must(db.Keyspace("default").Put(ctx, []byte("eu/1"), []byte("paid")))

	must(auth.Revoke(ctx, "shop", read))
	must(auth.RevokeToken(ctx, token.ID))
	_, err = db.Auth().WhoAmI(ctx)
	fmt.Println(errors.As(err, new(*client.AuthenticationError)))
	// Output:
	// [read on prefix "eu/" of keyspace "default"]
	// locus grant write -k default --prefix eu/1 --to shop
	// true
}

func ExampleAuth_Policy() {
	c := must(locustest.Start(ctx, locustest.Permissions()))
	defer c.Close()
	auth := c.DB.Auth()
	must(auth.Disable(ctx))
	auth = auth.Preparing() // for Enable
	must(auth.MergeUsers(ctx, []client.User{{Name: "batch"}, {Name: "intern"}}))
	must(auth.SetLimits(ctx, "batch", client.UserLimits{RequestsPerSecond: 1000}))
	must(auth.RemoveUser(ctx, "intern"))
	must(auth.Enable(ctx, locustest.Admin))

	for _, u := range must(auth.Policy(ctx)).Users {
		fmt.Println(u.Name, u.Grants, u.Limits.RequestsPerSecond)
	}
	// Output:
	// batch [] 1000
	// root [admin on the cluster] 0
}

func ExampleAuth_CreateMonitorToken() {
	c := must(locustest.Start(ctx, locustest.Permissions()))
	defer c.Close()
	token := must(c.DB.Auth().CreateMonitorToken(ctx, locustest.Admin, time.Hour))

	db := must(client.Open(ctx, client.Options{Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(token.Secret)}))
	defer db.Close()
	fmt.Println(must(db.Auth().WhoAmI(ctx)).User.Grants)
	_, err := db.Keyspace("default").Get(ctx, []byte("k"))
	fmt.Println(errors.Is(err, client.ErrPermission))
	// Output:
	// [monitor on the cluster]
	// true
}

// CheckRange compares the replicas of a range. This cluster has a single node, so there is nothing to compare.
func ExampleDB_CheckRange() {
	db, ks := newKeyspace("checked", client.KeyspaceOptions{})
	for _, r := range must(ks.Ranges(ctx)) {
		switch check := must(db.CheckRange(ctx, r.ID)); check.Result {
		case client.CheckEqual:
			fmt.Println("all voters agree as of", check.Timestamp)
		case client.CheckUnchecked:
			fmt.Println("unchecked:", check.Reason)
		case client.CheckDamaged, client.CheckUnclear:
			for _, replica := range check.Replicas {
				fmt.Printf("s%d has %d records; damaged: %v\n", replica.Store, replica.Records, replica.Damaged)
			}
			fmt.Printf("see %s on the node of s%d\n", check.File, check.Store)
		}
	}
	// Output: unchecked: the range has only one voter
}

// RepairRange allows the repairs that the cluster does not begin by itself.
func ExampleDB_RepairRange() {
	_, db := startNode()
	damage := must(db.Status(ctx)).Damage
	for _, d := range damage {
		if !d.Repairing {
			fmt.Println("replacing the replicas on", must(db.RepairRange(ctx, d.Range)))
		}
	}
	fmt.Println(len(damage), "damaged replicas")
	// Output: 0 damaged replicas
}

func ExampleNodeChecks() {
	_, db := startNode()
	for _, n := range must(db.Nodes(ctx)) {
		if n.Checks != nil {
			fmt.Println(len(n.Checks.Damaged), "damaged,", len(n.Checks.Unclear), "unclear")
		}
	}
	// Output: 0 damaged, 0 unclear
}

// A deployment can call Init every time it runs. This node already has a cluster, so nothing is created.
func ExampleInit() {
	addr, _ := startNode()
	_, created, err := client.Init(ctx, client.Options{Addrs: []string{addr}})
	fmt.Println(created, err)
	// Output: false <nil>
}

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

func ExampleDB_AlterSystem() {
	db, stop := startZones("a")
	defer stop()
	done(db.AlterSystem(ctx, client.KeyspaceChange{LeaseZone: new("a")}))
	rules := must(db.Status(ctx)).SystemRules
	fmt.Println(rules.Regions(), rules.LeaseZone)
	// Output: [] a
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

// One of two nodes is gone for good, so no range has a majority.
func ExampleDB_ApplyRecovery() {
	c := must(locustest.Start(ctx, locustest.Nodes(2)))
	defer c.Close()
	db, ks := c.DB, c.DB.Keyspace("default")
	must(ks.Put(ctx, []byte("greeting"), []byte("hello")))
	lost := client.StoreID(c.Nodes[1].StoreID())
	done(c.Nodes[1].Stop(ctx))

	plan := must(db.PlanRecovery(ctx, lost))
	done(db.ApplyRecovery(ctx, plan, nil))
	fmt.Printf("%s\n", must(ks.Get(ctx, []byte("greeting"))).Value)
	// Output: hello
}

// A keyspace is filled under a name that begins with "restored-", and then takes the place of the one in use.
func ExampleDB_RenameKeyspace() {
	db, invoices := newKeyspace("invoices", client.KeyspaceOptions{})
	must(invoices.Put(ctx, []byte("1"), []byte("lost")))
	old := must(invoices.Info(ctx))

	_, restored := newKeyspace("restored-7c1e-invoices", client.KeyspaceOptions{})
	must(restored.Put(ctx, []byte("1"), []byte("found")))
	done(db.RenameKeyspace(ctx, "restored-7c1e-invoices", "invoices", client.RenameOptions{Replace: old.ID}))

	fmt.Printf("%s\n", must(invoices.Get(ctx, []byte("1"))).Value)
	// Output: found
}

// Keyspaces that are used together are replaced in one step.
func ExampleDB_ReplaceKeyspaces() {
	var db *client.DB
	var renames []client.Rename
	for _, name := range []string{"parts", "parts-by-maker"} {
		var old *client.Keyspace
		db, old = newKeyspace(name, client.KeyspaceOptions{})
		newKeyspace("restored-"+name, client.KeyspaceOptions{})
		renames = append(renames, client.Rename{From: "restored-" + name, To: name, Options: client.RenameOptions{Replace: must(old.Info(ctx)).ID}})
	}
	for i, r := range must(db.ReplaceKeyspaces(ctx, renames...)) {
		fmt.Println(renames[i].To, "has kept its locks:", r.LocksLost == nil)
	}
	// Output:
	// parts has kept its locks: true
	// parts-by-maker has kept its locks: true
}

// After all nodes run a new release, its latest cluster version begins. Here there is none that is later.
func ExampleDB_FinishUpgrade() {
	_, db := startNode()
	done(db.FinishUpgrade(ctx))
	upgrade := must(db.Status(ctx)).Upgrade
	fmt.Println(upgrade.Next, upgrade.Preparing, len(upgrade.Awaited))
	// Output: 0 false 0
}

func ExampleDB_SetRetention() {
	_, db := startNode()
	done(db.SetRetention(ctx, 2*time.Hour))
	fmt.Println(must(db.Status(ctx)).Retention)
	// Output: 2h0m0s
}

// The request is fulfilled when Status.Erasure.ErasedBefore has reached Requested.
func ExampleDB_Erase() {
	_, db := startNode()
	request := must(db.Erase(ctx)).Requested
	fmt.Println("erased:", must(db.Status(ctx)).Erasure.ErasedBefore >= request)
	// Output: erased: false
}

func ExampleDB_CancelErasure() {
	_, db := startNode()
	fmt.Printf("%q\n", must(db.Erase(ctx)).Phase)
	fmt.Printf("%q\n", must(db.CancelErasure(ctx)).Phase)
	// Output:
	// "starting"
	// ""
}

func ExampleDB_EraseEvery() {
	_, db := startNode()
	fmt.Println(must(db.EraseEvery(ctx, 7*24*time.Hour)).Every)
	// Output: 168h0m0s
}

// A hold with a name replaces the one that an earlier run of the program has left.
func ExampleDB_Activities() {
	_, db := startNode()
	for range 3 {
		must(db.Snapshot(ctx, client.Hold(time.Hour).Named("nightly").ForBackup()))
	}
	holds := must(db.Activities(ctx, client.ActivityFilter{Kind: client.ActivityHold})).Activities
	fmt.Println(holds[0].What, holds[0].Detail)
	// Output: backup nightly
}

func ExampleDB_EndActivities() {
	_, db := startNode()
	ks := db.Keyspace("default")
	w := must(ks.Watch(ctx, ks.All(), client.Hold(time.Minute)))
	defer w.Close()
	for _, a := range must(db.Activities(ctx, client.ActivityFilter{Kind: client.ActivityWatch})).Activities {
		must(db.EndActivities(ctx, a.ID))
	}
	for _, err := range w.Changes() {
		fmt.Println(errors.As(err, new(*client.EndedError)), w.HoldError())
	}
	// Output: true <nil>
}

// The position of a continuous backup stays in the status until it is removed.
func ExampleDB_AdvanceBackup() {
	_, db := startNode()
	at := must(db.Snapshot(ctx)).Timestamp()
	fmt.Println(db.AdvanceBackup(ctx, client.BackupPosition{Name: "offsite", From: at, Restorable: at}, time.Hour))
	b := must(db.Status(ctx)).Backups[0]
	fmt.Println(b.Name, b.Restorable == at)
	must(db.EndActivities(ctx, b.ID))
	fmt.Println(len(must(db.Status(ctx)).Backups))
	// Output:
	// <nil>
	// offsite true
	// 0
}
