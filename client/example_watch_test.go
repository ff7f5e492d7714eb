package client_test

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
)

// A watch delivers each change once. Another one goes on from its position, also in another process.
func ExampleKeyspace_Watch() {
	_, users := newKeyspace("watched", client.KeyspaceOptions{})
	w := must(users.Watch(ctx, users.All(), client.Previous()))
	must(users.Put(ctx, []byte("ada"), []byte("London")))
	must(users.Put(ctx, []byte("ada"), []byte("Paris")))
	must(users.Delete(ctx, []byte("ada")))
	for c, err := range w.Changes() {
		fmt.Printf("%s %s %q, was %q, %v\n", c.Kind, c.Key, c.Value, c.Previous, err)
		break
	}
	position := w.Position() // to be saved
	w.Close()

	w = must(users.Watch(ctx, users.All(), client.Previous(), client.Resume(position)))
	defer w.Close()
	for c, err := range w.Changes() {
		fmt.Printf("%s %s %q, was %q, %v\n", c.Kind, c.Key, c.Value, c.Previous, err)
		if c.Kind == client.Delete {
			break
		}
	}
	// Output:
	// put ada "London", was "", <nil>
	// put ada "Paris", was "London", <nil>
	// delete ada "", was "Paris", <nil>
}

// The watcher learns which sessions of administrators have timed out.
func ExampleExpiries() {
	_, sessions := newKeyspace("expiring-sessions", client.KeyspaceOptions{})
	w := must(sessions.Watch(ctx, sessions.All(), client.Expiries(), client.Previous(), client.Where(`role == "admin"`)))
	defer w.Close()
	must(sessions.Put(ctx, []byte("bob"), []byte(`{"role":"guest"}`), client.TTL(time.Millisecond)))
	must(sessions.Put(ctx, []byte("ada"), []byte(`{"role":"admin"}`), client.TTL(100*time.Millisecond)))
	for range 2 {
		c := firstChange(w)
		fmt.Printf("%s %s, expired: %v, was %q\n", c.Kind, c.Key, c.Expired(), c.Previous)
	}
	// Output:
	// put ada, expired: false, was ""
	// delete ada, expired: true, was "{\"role\":\"admin\"}"
}

// A program with many slow watches bounds the memory of each.
func ExampleReadAhead() {
	_, ks := newKeyspace("read-ahead", client.KeyspaceOptions{})
	w := must(ks.Watch(ctx, ks.All(), client.PositionBytes(4096), client.ReadAhead(256<<10)))
	defer w.Close()
	must(ks.Put(ctx, []byte("a"), []byte("1")))
	c := firstChange(w)
	fmt.Printf("%s %s\n", c.Kind, c.Key)
	// Output: put a
}

// A copy of all open orders: first those that are there, then each one that is opened or closed.
func ExampleExisting() {
	_, orders := newKeyspace("open-orders", client.KeyspaceOptions{})
	must(orders.Put(ctx, []byte("1"), []byte(`{"status":"open"}`)))
	must(orders.Put(ctx, []byte("2"), []byte(`{"status":"closed"}`)))
	w := must(orders.Watch(ctx, orders.All(), client.Existing(), client.Where(`status == "open"`)))
	defer w.Close()
	must(orders.Put(ctx, []byte("2"), []byte(`{"status":"returned"}`)))
	must(orders.Put(ctx, []byte("1"), []byte(`{"status":"closed"}`)))
	for c, err := range w.Changes() {
		fmt.Printf("%s %s %v\n", c.Kind, c.Key, err)
		if c.Kind == client.Delete {
			break
		}
	}
	// Output:
	// put 1 <nil>
	// delete 1 <nil>
}

// A mark says that all changes up to its timestamp have been delivered, also while there are none.
func ExampleResolved() {
	_, ks := newKeyspace("marked", client.KeyspaceOptions{})
	first := must(ks.Put(ctx, []byte("a"), []byte("1")))
	second := must(ks.Put(ctx, []byte("a"), []byte("2")))
	w := must(ks.Watch(ctx, ks.All(), client.From(first), client.Resolved(100*time.Millisecond)))
	defer w.Close()
	for c, err := range w.Changes() {
		if must(c, err).Kind != client.Mark {
			fmt.Printf("%s %s, more waits: %v\n", c.Kind.String(), c.Value, w.Buffered())
		} else if c.Timestamp >= second {
			break
		}
	}
	position := w.Position().Shorten(1000) // for a place with little room
	fmt.Println(position.Timestamp() >= second)
	// Output:
	// put 2, more waits: false
	// true
}

// A watch that has fallen too far behind can go on without the changes that it has missed.
func ExamplePosition_SkipTo() {
	_, ks := newKeyspace("skipped", client.KeyspaceOptions{})
	old := must(ks.Watch(ctx, ks.All()))
	old.Close()
	missed := must(ks.Put(ctx, []byte("a"), []byte("missed")))
	must(ks.Put(ctx, []byte("a"), []byte("next")))
	w := must(ks.Watch(ctx, ks.All(), client.Resume(old.Position().SkipTo(missed))))
	defer w.Close()
	for c, err := range w.Changes() {
		fmt.Printf("%s\n", must(c, err).Value)
		break
	}
	// Output: next
}
