package client_test

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/locuskv/locus/client"
)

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
