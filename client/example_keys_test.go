package client_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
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
		"of a snapshot":            client.FreshSnapshot(),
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
	// of a snapshot: new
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

// All keys are read as of one timestamp. If a key does not exist, its item has no value.
func ExampleKeyspace_GetMany() {
	_, db := startNode()
	ks := db.Keyspace("default")
	must(ks.Put(ctx, []byte("user/1"), []byte("Ada")))
	must(ks.Put(ctx, []byte("user/3"), []byte("Grace")))

	for _, item := range must(ks.GetMany(ctx, [][]byte{[]byte("user/3"), []byte("user/2"), []byte("user/1")})) {
		if item.Value == nil {
			fmt.Printf("%s: nobody\n", item.Key)
			continue
		}
		fmt.Printf("%s: %s\n", item.Key, item.Value)
	}
	// Output:
	// user/3: Grace
	// user/2: nobody
	// user/1: Ada
}

// A page is a scan with a limit, and the next page begins after the last key of the one before. Only that key has to
// be kept between two requests of a user. Each page has its own timestamp; to read all pages as of one timestamp, use
// a Snapshot.
func ExampleSpan_After() {
	_, ks := newKeyspace("pages", client.KeyspaceOptions{})
	for _, k := range []string{"a", "b", "c", "d", "e"} {
		must(ks.Put(ctx, []byte(k), nil))
	}
	const size = 2
	for rest, more := ks.All(), true; more; {
		var page []client.Item
		for item, err := range ks.Scan(ctx, rest, client.Limit(size)) {
			if err != nil {
				fmt.Println(err)
				return
			}
			page = append(page, item)
		}
		for _, item := range page {
			fmt.Printf("%s;", item.Key)
		}
		fmt.Println()
		if more = len(page) == size; more {
			rest = rest.After(page[size-1].Key)
		}
	}
	// Output:
	// a;b;
	// c;d;
	// e;
}

// In a scan with Reverse the next page begins before the last key of the one before.
func ExampleSpan_Before() {
	_, ks := newKeyspace("back", client.KeyspaceOptions{})
	for _, k := range []string{"a", "b", "c"} {
		must(ks.Put(ctx, []byte(k), nil))
	}
	for item, err := range ks.Scan(ctx, ks.All().Before([]byte("c")), client.Reverse(), client.Limit(10)) {
		fmt.Printf("%s %v\n", item.Key, err)
	}
	// Output:
	// b <nil>
	// a <nil>
}

// A program reads a keyspace faster if it scans several ranges at a time. With a Snapshot all of them are read as of
// one timestamp.
func ExampleKeyspace_RangeSpan() {
	db, ks := newKeyspace("parallel", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 4})
	for i := range 100 {
		must(ks.Put(ctx, fmt.Appendf(nil, "k%d", i), []byte("v")))
	}
	snapshot := must(db.Snapshot(ctx))
	var records atomic.Int64
	var wait sync.WaitGroup
	for _, r := range must(ks.Ranges(ctx)) {
		wait.Go(func() {
			for _, err := range snapshot.Keyspace("parallel").Scan(ctx, ks.RangeSpan(r)) {
				done(err)
				records.Add(1)
			}
		})
	}
	wait.Wait()
	fmt.Println(records.Load())
	// Output: 100
}

func ExampleKeyspace_Put() {
	_, db := startNode()
	ks := db.Keyspace("default")
	at := must(ks.Put(ctx, []byte("color"), []byte("v")))
	item := must(ks.Get(ctx, []byte("color")))
	fmt.Printf("%s=%s %v\n", item.Key, item.Value, item.Timestamp == at)

	later := must(ks.Put(ctx, []byte("color"), []byte("w")))
	fmt.Println(later > at)
	// Output:
	// color=v true
	// true
}

func ExampleKeyspace_Delete() {
	_, db := startNode()
	ks := db.Keyspace("default")
	must(ks.Put(ctx, []byte("draft"), []byte("v")))
	must(ks.Delete(ctx, []byte("draft")))
	_, err := ks.Get(ctx, []byte("draft"))
	fmt.Println(errors.Is(err, client.ErrNotFound))

	_, err = ks.Delete(ctx, []byte("draft"), client.IfValue([]byte("v")))
	var cond *client.ConditionError
	fmt.Println(errors.As(err, &cond), cond.Exists)
	// Output:
	// true
	// true false
}

// A record with a time to live expires that long after it was written.
func ExampleTTL() {
	_, db := startNode()
	ks := db.Keyspace("default")
	must(ks.Put(ctx, []byte("session/42"), []byte("active"), client.TTL(30*time.Minute)))
	item := must(ks.Get(ctx, []byte("session/42")))
	fmt.Println(item.Expires.Time().Sub(item.Timestamp.Time()))

	at := must(ks.Put(ctx, []byte("session/43"), []byte("active"), client.TTL(time.Millisecond)))
	for {
		if item, err := ks.Get(ctx, []byte("session/43")); errors.Is(err, client.ErrNotFound) {
			break
		} else if err != nil || item.Timestamp != at {
			fmt.Println(item, err)
		}
	}
	fmt.Println("gone")
	// Output:
	// 30m0s
	// gone
}

func ExampleExpiresAt() {
	_, db := startNode()
	ks := db.Keyspace("default")
	must(ks.Put(ctx, []byte("offer"), []byte("10%"), client.ExpiresAt(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC))))
	fmt.Println(must(ks.Get(ctx, []byte("offer"))).Expires.Time().UTC())

	must(ks.Put(ctx, []byte("offer"), []byte("20%"), client.ExpiresAt(time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC))))
	_, err := ks.Get(ctx, []byte("offer"))
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Output:
	// 2100-01-01 00:00:00 +0000 UTC
	// true
}

func ExampleIfAbsent() {
	_, db := startNode()
	ks := db.Keyspace("default")
	_, err := ks.Put(ctx, []byte("lock"), []byte("ann"), client.IfAbsent())
	fmt.Println(err)

	_, err = ks.Put(ctx, []byte("lock"), []byte("bob"), client.IfAbsent())
	var cond *client.ConditionError
	if errors.As(err, &cond) {
		fmt.Printf("%s belongs to %s\n", cond.Key, cond.Current.Value)
	}
	// Output:
	// <nil>
	// lock belongs to ann
}

// IfTimestamp writes only if nobody else has written the record since it was read.
func ExampleIfTimestamp() {
	_, db := startNode()
	ks := db.Keyspace("default")
	must(ks.Put(ctx, []byte("list"), []byte("1")))

	item := must(ks.Get(ctx, []byte("list")))
	_, err := ks.Put(ctx, item.Key, append(item.Value, '2'), client.IfTimestamp(item.Timestamp))
	fmt.Println(err)

	_, err = ks.Put(ctx, item.Key, append(item.Value, '3'), client.IfTimestamp(item.Timestamp))
	var cond *client.ConditionError
	fmt.Println(errors.As(err, &cond), string(cond.Current.Value))
	// Output:
	// <nil>
	// true 12
}

func ExampleKeyspace_CompareAndSwap() {
	_, db := startNode()
	ks := db.Keyspace("default")
	must(ks.CompareAndSwap(ctx, []byte("owner"), nil, []byte("ann"))) // nil: it must not exist
	must(ks.CompareAndSwap(ctx, []byte("owner"), []byte("ann"), []byte("bob")))

	_, err := ks.CompareAndSwap(ctx, []byte("owner"), []byte("ann"), []byte("eve"))
	var cond *client.ConditionError
	if errors.As(err, &cond) && cond.Exists {
		fmt.Printf("the owner is %s\n", cond.Current.Value)
	}
	// Output: the owner is bob
}

// A batch writes several keys of one group atomically.
func ExampleKeyspace_Apply() {
	_, ks := newKeyspace("users", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}})
	user := ks.Group([]byte("user7/"))

	var b client.Batch
	b.Put([]byte("user7/name"), []byte("Ann"), client.IfAbsent())
	b.Put([]byte("user7/seen"), []byte("today"), client.TTL(24*time.Hour))
	fmt.Println(b.Size() <= client.MaxBatchBytes)
	at, err := ks.Apply(ctx, user, &b)
	fmt.Println(err, must(ks.Get(ctx, []byte("user7/name"))).Timestamp == at)

	var c client.Batch
	c.Require([]byte("user7/name"), client.IfValue([]byte("Bob")))
	c.Delete([]byte("user7/seen"))
	_, err = ks.Apply(ctx, user, &c)
	var cond *client.ConditionError
	fmt.Println(errors.As(err, &cond), string(must(ks.Get(ctx, []byte("user7/seen"))).Value))

	b.Put([]byte("user8/name"), []byte("Bob")) // of another group
	_, err = ks.Apply(ctx, user, &b)
	fmt.Println(b.Len(), errors.Is(err, client.ErrNotOneGroup))
	// Output:
	// true
	// <nil> true
	// true today
	// 3 true
}

func ExampleKeyspace_BulkWriter() {
	_, ks := newKeyspace("bulk", client.KeyspaceOptions{})
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	for i := range 1000 {
		if err := w.Put(fmt.Appendf(nil, "key%04d", i), []byte("value"), client.TTL(time.Hour)); err != nil {
			break // Close returns it too
		}
	}
	fmt.Println(w.Flush(), w.Written()) // what follows is ordered after what was before
	done(w.Delete([]byte("key0000")))
	fmt.Println(w.Close(), w.Written())
	// Output:
	// <nil> 1000
	// <nil> 1001
}

// The writer reports which records it replaced, and which writes it left out because of their condition.
func ExampleBulkEvents() {
	_, ks := newKeyspace("bulk-options", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("a"), []byte("was there")))
	w := ks.BulkWriter(ctx, client.BulkOptions{Events: &client.BulkEvents{
		Replaced: func(r client.BulkReplaced) { fmt.Printf("write %d replaced %s, its own: %v\n", r.Number, r.Key, r.Own) },
		Refused: func(r client.BulkRefused) (write bool) {
			fmt.Printf("write %d left out: %s is there\n", r.Number, r.Key)
			return false
		},
	}})
	done(w.Put([]byte("a"), []byte("1"), client.IfAbsent()))
	done(w.Put([]byte("b"), []byte("2"), client.IfAbsent()))
	done(w.Flush())
	done(w.Put([]byte("b"), []byte("3")))
	fmt.Println(w.Close(), w.Untold()) // all nodes are of a release that tells
	// Output:
	// write 1 left out: a is there
	// write 3 replaced b, its own: true
	// <nil> 0
}

// A call with a request id takes effect once, even if the process that issued it crashes and a new one repeats it.
func ExampleWithRequestID() {
	_, db := startNode()
	counter := client.NewFunc[int64, int64]("counter")
	visits := db.Keyspace("default").Key([]byte("example-visits"))

	id := must(db.NewRequestID(ctx))
	stored := id.String() // where a restart finds it

	fmt.Println(counter.Call(ctx, visits, 1, client.WithRequestID(id)))
	again := must(client.ParseRequestID(stored))
	fmt.Println(counter.Call(ctx, visits, 1, client.WithRequestID(again)))
	fmt.Println(counter.Call(ctx, visits, 1)) // another one
	// Output:
	// 1 <nil>
	// 1 <nil>
	// 2 <nil>
}

func ExampleWithIdempotencyKey() {
	_, db := startNode()
	counter := client.NewFunc[int64, int64]("counter")
	sales := db.Keyspace("default").Key([]byte("example-sales"))

	once := client.WithIdempotencyKey(ctx, "order-17")
	fmt.Println(counter.Call(once, sales, 5))
	fmt.Println(counter.Call(once, sales, 5)) // any process can repeat it
	_, err := counter.Call(once, sales, 6)
	fmt.Println(errors.Is(err, client.ErrKeyReused))
	// Output:
	// 5 <nil>
	// 5 <nil>
	// true
}

func ExampleTransactOnce() {
	_, db := startNode()
	tickets := db.Keyspace("default").Key([]byte("example-tickets"))
	for _, order := range []string{"order-17", "order-17", "order-18"} {
		number, _, err := client.TransactOnce(client.WithIdempotencyKey(ctx, order), tickets, func(tx *client.Tx) (string, error) {
			tx.Add(tickets, 1)
			item, err := tx.Get(tickets)
			return string(item.Value), err
		})
		fmt.Println(order, number, err)
	}
	// Output:
	// order-17 1 <nil>
	// order-17 1 <nil>
	// order-18 2 <nil>
}

func ExampleParseRequestID() {
	id, err := client.ParseRequestID("000102030405060708090a0b0c0d0e0f0000018f00000001")
	fmt.Println(id, err)
	_, err = client.ParseRequestID("short")
	fmt.Println(err)
	// Output:
	// 000102030405060708090a0b0c0d0e0f0000018f00000001 <nil>
	// locus: a request id must have 48 hexadecimal digits
}

// A request id can be a field of what a program stores as JSON.
func ExampleRequestID() {
	type order struct{ Request client.RequestID }
	stored := must(json.Marshal(order{must(client.ParseRequestID("000102030405060708090a0b0c0d0e0f0000018f00000001"))}))
	fmt.Println(string(stored))
	var again order
	fmt.Println(json.Unmarshal(stored, &again), again.Request)
	// Output:
	// {"Request":"000102030405060708090a0b0c0d0e0f0000018f00000001"}
	// <nil> 000102030405060708090a0b0c0d0e0f0000018f00000001
}
