package client_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/locuskv/locus/client"
)

var ctx = context.Background()

func Example() {
	addr, _ := startNode() // locus start --insecure listens on 127.0.0.1:7400

	db, err := client.Open(ctx, client.Options{Addrs: []string{addr}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer db.Close()

	ks := db.Keyspace("default") // always exists
	if _, err := ks.Put(ctx, []byte("greeting"), []byte("hello")); err != nil {
		fmt.Println(err)
		return
	}
	item, err := ks.Get(ctx, []byte("greeting"))
	fmt.Printf("%s %v\n", item.Value, err)

	square := client.NewFunc[int64, int64]("square")
	fmt.Println(square.Call(ctx, db, 5))
	// Output:
	// hello <nil>
	// 25 <nil>
}

func ExampleOpen() {
	addr, _ := startNode()
	db, err := client.Open(ctx, client.Options{
		Addrs:   []string{addr}, // of some nodes; the client learns of the others
		Timeout: 5 * time.Second,
		Zone:    "eu-1a", // stale reads prefer the nodes that were started with --zone eu-1a
		Balance: client.BalanceOptions{Policy: client.RoundRobin},
		Retry:   client.RetryOptions{Max: 100 * time.Millisecond},
	})
	fmt.Println(err)
	fmt.Println(db.Close())

	_, err = db.Keyspace("default").Get(ctx, []byte("k"))
	fmt.Println(errors.Is(err, client.ErrClosed))
	// Output:
	// <nil>
	// <nil>
	// true
}

func ExampleOptions_Validate() {
	o := client.Options{Addrs: []string{"localhost"}}
	fmt.Println(o.Validate())
	// Output: locus: address "localhost" is not host:port, such as 127.0.0.1:7400
}

// Errors are recognized with errors.Is and errors.As. Typed errors have fields, for example the limit that was
// exceeded.
func Example_errors() {
	db, ks := newKeyspace("errors", client.KeyspaceOptions{})

	_, err := ks.Get(ctx, []byte("missing"))
	fmt.Println(errors.Is(err, client.ErrNotFound))

	_, err = ks.Put(ctx, make([]byte, 5000), nil)
	var limit *client.LimitError
	fmt.Println(errors.As(err, &limit), limit.What, limit.Limit, limit.Got)

	_, err = db.Keyspace("nowhere").Get(ctx, []byte("k"))
	var missing *client.KeyspaceNotFoundError
	fmt.Println(errors.As(err, &missing), missing.Name)

	err = db.CreateKeyspace(ctx, "errors", client.KeyspaceOptions{})
	var exists *client.KeyspaceExistsError
	fmt.Println(errors.As(err, &exists), exists.Name)

	_, err = client.NewFunc[int, int]("nothere").Call(ctx, db, 1)
	var function *client.FunctionNotFoundError
	fmt.Println(errors.As(err, &function), function.Name)

	ended, cancel := context.WithCancel(ctx)
	cancel()
	_, err = ks.Put(ended, []byte("k"), nil)
	fmt.Println(errors.Is(err, context.Canceled))
	// Output:
	// true
	// true key length 4096 5000
	// true nowhere
	// true errors
	// true nothere
	// true
}

func ExampleDB_Stats() {
	_, db := startNode()
	ks := db.Keyspace("default")
	must(ks.Put(ctx, []byte("blob"), nil)) // finds the range
	before := db.Stats()
	must(ks.Put(ctx, []byte("blob"), make([]byte, 1000)))
	after := db.Stats()
	fmt.Println(after.Requests-before.Requests, after.BytesSent-before.BytesSent > 1000, after.BytesReceived > before.BytesReceived)
	// Output: 1 true true
}

// A token carries causality from one client to another: the second client sees everything that the first has seen.
func ExampleWithToken() {
	addr, a := startNode()
	b := must(client.Open(ctx, client.Options{Addrs: []string{addr}}))
	defer b.Close()

	at := must(a.Keyspace("default").Put(ctx, []byte("order"), []byte("paid")))
	token := a.Token() // travels with the message from one service to the other
	fmt.Println(client.Timestamp(token) >= at)

	item := must(b.Keyspace("default").Get(client.WithToken(ctx, token), []byte("order"), client.MaxStaleness(time.Minute)))
	fmt.Printf("%s %v\n", item.Value, b.Token() >= token)
	// Output:
	// true
	// paid true
}

func ExampleTimestamp() {
	t := client.Timestamp(1_000_000 << 16)
	fmt.Println(t, t.Add(time.Second), t.Time().UTC().Format(time.TimeOnly))
	// Output: 1000000.00000 1001000.00000 00:16:40
}

// A value that depends on the old one is written on the condition that nobody has written meanwhile, and computed again if
// somebody has. A function on the key, such as counter, does the same in one step, however many callers there are.
func Example_update() {
	_, db := startNode()
	ks, key := db.Keyspace("default"), []byte("stock/tea")
	must(ks.Put(ctx, key, []byte("5")))

	add := func(n int) error {
		for {
			old, unchanged := 0, client.IfAbsent()
			item, err := ks.Get(ctx, key)
			if err == nil {
				old, err = strconv.Atoi(string(item.Value))
				unchanged = client.IfTimestamp(item.Timestamp)
			}
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			_, err = ks.Put(ctx, key, []byte(strconv.Itoa(old+n)), unchanged)
			if changed := (*client.ConditionError)(nil); !errors.As(err, &changed) {
				return err
			}
		}
	}
	fmt.Println(add(-2), string(must(ks.Get(ctx, key)).Value))
	// Output: <nil> 3
}

// If the answer to a write is lost, the error is an *AmbiguousError. With a request id, which can be stored before, the
// write can be repeated within an hour, also by another process: it takes effect once. Under such an id an attempt that
// reached no node is ambiguous, too, because an earlier one may have taken effect.
func Example_repeat() {
	_, db := startNode()
	id := must(db.NewRequestID(ctx))
	pay := func() (int64, error) {
		counter := client.NewFunc[int64, int64]("counter")
		return counter.Call(ctx, db.Keyspace("default").Key([]byte("paid")), 10, client.WithRequestID(id))
	}

	sum, err := pay()
	for unknown := (*client.AmbiguousError)(nil); errors.As(err, &unknown) && ctx.Err() == nil; {
		sum, err = pay()
	}
	fmt.Println(sum, err)
	fmt.Println(pay()) // once more: the first result
	// Output:
	// 10 <nil>
	// 10 <nil>
}

// A transfer between two accounts, which lie in different ranges.
func ExampleDB_Transact() {
	db, accounts := newKeyspace("tx-accounts", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}})
	must(accounts.Put(ctx, []byte("ann"), []byte("10")))
	must(accounts.Put(ctx, []byte("zoe"), []byte("10")))

	add := func(tx *client.Tx, name string, amount int) error {
		key := accounts.Key([]byte(name))
		item, err := tx.Get(key)
		if err != nil {
			return err
		}
		balance, err := strconv.Atoi(string(item.Value))
		if err != nil {
			return err
		}
		if balance+amount < 0 {
			return fmt.Errorf("%s has only %d", name, balance)
		}
		tx.Put(key, []byte(strconv.Itoa(balance+amount)))
		return nil
	}
	for range 2 {
		_, err := db.Transact(ctx, func(tx *client.Tx) error { // may run more than once
			if err := add(tx, "zoe", 7); err != nil {
				return err
			}
			return add(tx, "ann", -7) // after an error nothing is written
		})
		fmt.Printf("%s %s %v\n", must(accounts.Get(ctx, []byte("ann"))).Value, must(accounts.Get(ctx, []byte("zoe"))).Value, err)
	}
	// Output:
	// 3 17 <nil>
	// 3 17 ann has only 3
}

// A record and its unique index, in two keyspaces. A transaction without reads is one request.
func ExampleTx_Put() {
	db, users := newKeyspace("tx-users", client.KeyspaceOptions{})
	_, names := newKeyspace("tx-names", client.KeyspaceOptions{})
	register := func(id, name []byte) error {
		_, err := db.Transact(ctx, func(tx *client.Tx) error {
			tx.Put(users.Key(id), name, client.IfAbsent())
			tx.Put(names.Key(name), id, client.IfAbsent())
			return nil
		})
		return err
	}
	fmt.Println(register([]byte("1"), []byte("ann")))
	if taken, ok := errors.AsType[*client.ConditionError](register([]byte("2"), []byte("ann"))); ok {
		fmt.Printf("%s has %s for user %s\n", taken.Keyspace, taken.Key, taken.Current.Value)
	}
	_, err := users.Get(ctx, []byte("2"))
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Output:
	// <nil>
	// tx-names has ann for user 1
	// true
}

// The first entry of a queue moves to another keyspace. Of two workers who do this at once, one runs again and gets the next.
func ExampleTx_Scan() {
	db, waiting := newKeyspace("tx-waiting", client.KeyspaceOptions{})
	_, taken := newKeyspace("tx-taken", client.KeyspaceOptions{})
	must(waiting.Put(ctx, []byte("1"), []byte("wash")))
	must(waiting.Put(ctx, []byte("2"), []byte("dry")))

	for range 3 {
		var work []byte
		must(db.Transact(ctx, func(tx *client.Tx) error {
			work = nil // an earlier run may have set it
			for item, err := range tx.Scan(waiting.All(), client.Limit(1)) {
				if err != nil {
					return err
				}
				work = item.Value
				tx.Delete(waiting.Key(item.Key))
				tx.Put(taken.Key(item.Key), item.Value)
			}
			return nil
		}))
		fmt.Printf("%q\n", work)
	}
	// Output:
	// "wash"
	// "dry"
	// ""
}

// A function changes two keys of different ranges in one request, and without conflicts.
func ExampleKeyspace_Keys() {
	_, accounts := newKeyspace("tx-functions", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}})
	ann, zoe := []byte("ann"), []byte("zoe")
	must(accounts.Put(ctx, ann, binary.BigEndian.AppendUint64(nil, 10)))

	move := client.NewFunc[Move, uint64]("move")
	left := must(move.Call(ctx, accounts.Keys(ann, zoe), Move{From: "ann", To: "zoe", Amount: 7}))
	fmt.Println(left, binary.BigEndian.Uint64(must(accounts.Get(ctx, zoe)).Value))
	// Output: 3 7
}

// Sales queue for the stock, and update the revenue without reading it. DB.View reads both at one timestamp.
func ExampleTx_GetForUpdate() {
	db, shop := newKeyspace("tx-shop", client.KeyspaceOptions{})
	must(shop.Put(ctx, []byte("stock"), []byte("2")))
	stock, revenue := shop.Key([]byte("stock")), shop.Key([]byte("revenue"))
	for range 3 {
		must(db.Transact(ctx, func(tx *client.Tx) error {
			left, err := tx.GetForUpdate(stock)
			if err == nil && string(left.Value) != "0" {
				tx.Add(stock, -1)
				tx.Add(revenue, 25)
			}
			return err
		}))
	}
	must(db.View(ctx, func(tx *client.ReadTx) error {
		items, err := tx.GetMany(stock, revenue)
		for _, item := range items {
			fmt.Printf("%s %s\n", item.Key, item.Value)
		}
		return err
	}))
	// Output:
	// stock 0
	// revenue 50
}

func ExampleDB_ViewAvailable() {
	db, shop := newKeyspace("tx-available", client.KeyspaceOptions{})
	must(shop.Put(ctx, []byte("stock"), []byte("2")))
	// The transaction succeeds even if a range that it does not read has lost its majority.
	err := db.ViewAvailable(ctx, func(tx *client.ReadTx) error {
		item, err := tx.Get(shop.Key([]byte("stock")))
		fmt.Printf("%s\n", item.Value)
		return err
	})
	fmt.Println(err)
	// Output:
	// 2
	// <nil>
}

// For OpenTelemetry, use package otellocus instead of a Tracer of your own.
func ExampleTracer() {
	tracer := func(ctx context.Context, op client.TracedOperation) (context.Context, client.Trace) {
		return ctx, client.Trace{
			Traceparent: "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01", // from your tracing library
			End:         func(err error) { fmt.Printf("%+v %v\n", op, err) },
		}
	}
	addr, _ := startNode()
	db := must(client.Open(ctx, client.Options{Addrs: []string{addr}, Tracer: tracer}))
	defer db.Close()

	must(db.Keyspace("default").Put(ctx, []byte("traced"), []byte("yes")))
	must(client.NewFunc[int64, int64]("square").Call(ctx, db, 5))
	// Output:
	// {Name:put Keyspace:default Function:} <nil>
	// {Name:call Keyspace: Function:square} <nil>
}
