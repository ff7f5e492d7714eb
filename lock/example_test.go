package lock_test

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func ExampleMutex() {
	ctx := context.Background()
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	ks := cluster.DB.Keyspace("default")

	mutex := lock.NewMutex(ks, "report", lock.Options{})
	lease := must(mutex.Lock(ctx))
	_, err := mutex.TryLock(ctx)
	fmt.Println(err)

	write := func(tx *client.Tx) error {
		if err := lease.Require(tx.Portable()); err != nil {
			return err
		}
		tx.Put(ks.Key([]byte("report")), []byte("done"))
		return nil
	}
	_, err = cluster.DB.Transact(lease.Context(), write)
	fmt.Println("written:", err)
	fmt.Println("unlocked:", lease.Unlock(ctx))
	_, err = cluster.DB.Transact(ctx, write)
	fmt.Println(err)
	// Output:
	// lock: the lock is held
	// written: <nil>
	// unlocked: <nil>
	// lock: the token does not hold the lock
}

func ExampleElection() {
	ctx := context.Background()
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()

	election := lock.NewElection(cluster.DB.Keyspace("default"), "scheduler", lock.Options{})
	term := must(election.Campaign(ctx, []byte("host-a:80")))
	fmt.Printf("%s\n", must(election.Leader(ctx)).Value)
	fmt.Println("proclaimed:", term.Proclaim(ctx, []byte("host-a:443")))
	fmt.Printf("%s\n", must(election.Leader(ctx)).Value)
	fmt.Println("resigned:", term.Resign(ctx))
	_, err := election.Leader(ctx)
	fmt.Println(err)
	// Output:
	// host-a:80
	// proclaimed: <nil>
	// host-a:443
	// resigned: <nil>
	// lock: the election has no leader
}
