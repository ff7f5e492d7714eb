package client_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
)

func ExampleKeyspace_Get() {
	_, db := startNode()
	ks := db.Keyspace("default")
	first := must(ks.Put(ctx, []byte("city"), []byte("old")))
	must(ks.Put(ctx, []byte("city"), []byte("new")))

	for name, o := range map[string]client.ReadOption{
		"the newest":               client.Linearizable(), // the default
		"of any replica":           client.Eventual(),
		"as it was after Put(old)": client.AtTimestamp(first),
	} {
		item := must(ks.Get(ctx, []byte("city"), o))
		fmt.Printf("%s: %s\n", name, item.Value)
	}
	_, err := ks.Get(ctx, []byte("missing"))
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Unordered output:
	// the newest: new
	// of any replica: new
	// as it was after Put(old): old
	// true
}

// A read with bounded staleness is served by any replica that is recent enough, without asking another one.
func ExampleMaxStaleness() {
	_, db := startNode()
	ks := db.Keyspace("default")
	at := must(ks.Put(ctx, []byte("weather"), []byte("v")))
	var item client.Item
	var err error
	for item.Timestamp < at { // at most a second later every replica has it
		if item, err = ks.Get(ctx, []byte("weather"), client.MaxStaleness(time.Second)); err != nil && !errors.Is(err, client.ErrNotFound) {
			break
		}
	}
	fmt.Printf("%s %v\n", item.Value, err)
	// Output: v <nil>
}

func ExampleKeyspace_Scan() {
	_, ks := newKeyspace("scan", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("c")}})
	for _, k := range []string{"a", "b/1", "b/2", "c", "d"} {
		must(ks.Put(ctx, []byte(k), []byte("value of "+k)))
	}
	show := func(span client.Span, opts ...client.ReadOption) {
		for item, err := range ks.Scan(ctx, span, opts...) {
			if err != nil {
				fmt.Println(err)
				return
			}
			fmt.Printf("%s=%s;", item.Key, item.Value)
		}
		fmt.Println()
	}
	show(ks.Prefix([]byte("b/")))
	show(ks.Span([]byte("b"), []byte("d")), client.KeysOnly())
	show(ks.All(), client.Reverse(), client.Limit(2))
	show(ks.All(), client.KeysOnly(), client.PageBytes(1)) // of at least one record each
	// Output:
	// b/1=value of b/1;b/2=value of b/2;
	// b/1=;b/2=;c=;
	// d=value of d;c=value of c;
	// a=;b/1=;b/2=;c=;d=;
}

// A scan that was interrupted can continue at its timestamp.
func ExampleOnTimestamp() {
	_, ks := newKeyspace("interrupted", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("a"), []byte("old")))
	must(ks.Put(ctx, []byte("b"), []byte("old")))
	var at client.Timestamp
	rest := ks.All()
	for item, err := range ks.Scan(ctx, rest, client.OnTimestamp(func(t client.Timestamp) { at = t })) {
		rest = rest.After(must(item, err).Key)
		break
	}
	must(ks.Put(ctx, []byte("b"), []byte("new")))
	for item, err := range ks.Scan(ctx, rest, client.AtTimestamp(at)) {
		fmt.Println(string(item.Key), string(item.Value), err)
	}
	// Output: b old <nil>
}

// Reads at a fresh timestamp see the same data, and all writes that were acknowledged before.
func ExampleKeyspace_Fresh() {
	_, ks := newKeyspace("fresh", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}})
	must(ks.Put(ctx, []byte("a"), []byte("1")))
	must(ks.Put(ctx, []byte("z"), []byte("1")))
	at := must(ks.Fresh(ctx, ks.All()))
	must(ks.Put(ctx, []byte("z"), []byte("2")))
	for item := range ks.Scan(ctx, ks.All(), client.AtTimestamp(at)) {
		fmt.Printf("%s=%s ", item.Key, item.Value)
	}
	fmt.Println(must(ks.Fresh(ctx, ks.Prefix([]byte("a")))) > at)
	// Output: a=1 z=1 true
}

// Separate reads at one fresh timestamp see the keys as one GetMany would.
func ExampleKeyspace_FreshKeys() {
	_, ks := newKeyspace("fresh-keys", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}})
	wanted := [][]byte{[]byte("a"), []byte("z")}
	for _, key := range wanted {
		must(ks.Put(ctx, key, []byte("1")))
	}
	at := must(ks.FreshKeys(ctx, wanted))
	must(ks.Put(ctx, []byte("z"), []byte("2")))
	for _, key := range wanted {
		fmt.Printf("%s=%s\n", key, must(ks.Get(ctx, key, client.AtTimestamp(at))).Value)
	}
	// Output:
	// a=1
	// z=1
}

// A record that was created and deleted again leaves no timestamp to compare, but it is in the history of its key.
func ExampleKeyspace_WrittenSince() {
	_, ks := newKeyspace("written-since", client.KeyspaceOptions{})
	since := must(ks.Put(ctx, []byte("kept"), []byte("1")))
	must(ks.Put(ctx, []byte("brief"), []byte("1")))
	must(ks.Delete(ctx, []byte("brief")))
	fmt.Println(must(ks.WrittenSince(ctx, []byte("kept"), since)), must(ks.WrittenSince(ctx, []byte("brief"), since)))
	// Output: false true
}

func ExampleKeyspace_OneGroup() {
	_, ks := newKeyspace("one-group", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}})
	fmt.Println(must(ks.OneGroup(ctx, [][]byte{[]byte("ann/1"), []byte("ann/2")})))
	fmt.Println(must(ks.OneGroup(ctx, [][]byte{[]byte("ann/1"), []byte("bob/1")})))
	// Output:
	// true
	// false
}

// A snapshot is the data of the whole cluster as of one timestamp.
func ExampleSnapshot_View() {
	db, ks := newKeyspace("view-then", client.KeyspaceOptions{})
	first := must(ks.Put(ctx, []byte("a"), []byte("1")))
	must(ks.Put(ctx, []byte("a"), []byte("2")))

	then := must(db.Snapshot(ctx, client.AtTimestamp(first)))
	done(then.View(ctx, func(tx *client.ReadTx) error {
		item, err := tx.Get(ks.Key([]byte("a")))
		fmt.Printf("%s\n", item.Value)
		return err
	}))
	// Output: 1
}

func ExampleDB_Now() {
	db, ks := newKeyspace("now", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("a"), []byte("1")))

	now := must(db.Now(ctx))
	_, err := ks.Get(ctx, []byte("a"), client.AtTimestamp(now.Add(-time.Hour)))
	fmt.Println(errors.As(err, new(*client.TimestampUnavailableError))) // the cluster keeps ten minutes by default
	// Output: true
}

func ExampleDB_Snapshot() {
	db, ks := newKeyspace("snapshot", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}})
	must(ks.Put(ctx, []byte("a"), []byte("1")))
	must(ks.Put(ctx, []byte("z"), []byte("1")))

	snap := must(db.Snapshot(ctx))
	defer snap.Close()
	must(ks.Put(ctx, []byte("a"), []byte("2")))
	must(ks.Put(ctx, []byte("m"), []byte("2")))

	then := snap.Keyspace("snapshot")
	for item, err := range then.Scan(ctx, then.All()) {
		fmt.Printf("%s=%s %v\n", item.Key, item.Value, err)
	}
	for item := range then.Scan(ctx, then.Span([]byte("b"), nil)) {
		fmt.Printf("%s ", item.Key)
	}
	for item := range then.Scan(ctx, then.Prefix([]byte("a"))) {
		fmt.Printf("%s ", item.Key)
	}
	fmt.Printf("%s\n", must(then.Get(ctx, []byte("a"))).Value)

	// Every read at the same timestamp sees the same data, within the retention window.
	again := must(db.Snapshot(ctx, client.AtTimestamp(snap.Timestamp())))
	fmt.Printf("%s\n", must(again.Keyspace("snapshot").Get(ctx, []byte("a"))).Value)

	// The window is ten minutes, unless the timestamp is held for longer.
	held := must(db.Snapshot(ctx, client.AtTimestamp(snap.Timestamp()), client.Hold(time.Hour)))
	fmt.Println(held.Renew(ctx, time.Hour)) // an hour from this moment

	// If this process dies, another one takes a hold of its own at held.Timestamp(), and releases this one.
	fmt.Println(db.ReleaseHold(ctx, held.HoldID()))
	fmt.Println(held.Close())
	// Output:
	// a=1 <nil>
	// z=1 <nil>
	// z a 1
	// 1
	// <nil>
	// <nil>
	// <nil>
}
