package client_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
)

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
