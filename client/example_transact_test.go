package client_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/locuskv/locus/client"
)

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

// Sales queue for the stock, and update the revenue without reading it. A view reads both at one timestamp.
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
	// The view succeeds even if a range that it does not read has lost its majority.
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
