// Command generator puts load on a cluster in every second slot of time and prints how many operations ended in each.
// Two generators with different parities thus take turns, and a machine whose speed drifts slows both down alike.
//
// bench/versions compiles this file into each of the two versions that it compares. So it may only use what the older
// one has, too.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/client"
)

const (
	keyspace = "versions"
	keys     = 50_000
	// slot is how long a generator works at a time.
	slot = 400 * time.Millisecond
	// lead is the beginning of a slot, whose operations are not counted: the other generator's last ones end then.
	lead = 60 * time.Millisecond
)

var (
	readCall  = client.NewFunc[[]byte, []byte]("bench-load", client.Raw)
	writeCall = client.NewFunc[[]byte, []byte]("bench-store", client.Raw)
)

// transfer exchanges the value of a key with that of another. It is nil in a version without transactions.
var transfer func(ctx context.Context, db *client.DB, key []byte) error

func main() {
	addrs := flag.String("addrs", "", "the nodes, HOST:PORT,...")
	module := flag.String("prepare", "", "write the keys, and register the functions of this WebAssembly module")
	row := flag.String("row", "", "what is measured: a row of bench/versions")
	ranges := flag.Int("ranges", 3, "the number of ranges that --prepare makes")
	clients := flag.Int("clients", 64, "operations in progress at a time")
	parity := flag.Int64("parity", 0, "work in even slots (0) or in odd ones (1)")
	until := flag.Int64("until", 0, "end at this time, in Unix seconds")
	flag.Parse()
	if err := run(context.Background(), strings.Split(*addrs, ","), *module, *row, *ranges, *clients, *parity, time.Unix(*until, 0)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, addrs []string, module, row string, ranges, clients int, parity int64, until time.Time) error {
	db, err := client.Open(ctx, client.Options{Addrs: addrs, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer db.Close()
	if module != "" {
		return prepare(ctx, db, module, ranges)
	}
	operation, err := operationOf(row, db)
	if err != nil {
		return err
	}
	counts, err := measure(ctx, operation, clients, parity, until)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(counts)
}

func prepare(ctx context.Context, db *client.DB, module string, ranges int) error {
	code, err := os.ReadFile(module)
	if err != nil {
		return err
	}
	for _, name := range []string{"bench-load", "bench-store"} {
		if _, err := db.RegisterFunction(ctx, name, code); err != nil {
			return err
		}
	}
	if err := locusload.Prepare(ctx, db, keyspace, ranges, nil); err != nil {
		return err
	}
	o := load.Defaults()
	o.Keys = keys
	return locusload.Fill(ctx, db.Keyspace(keyspace), o, nil)
}

func operationOf(row string, db *client.DB) (func(ctx context.Context, key []byte) error, error) {
	ks, value := db.Keyspace(keyspace), make([]byte, 128)
	query := func(ctx context.Context, q client.Query) error {
		q.Layout, q.Aggregates = "x:i16@0", []string{"count()", "mean(x)", "p95(x)"}
		_, err := db.Query(ctx, ks.All(), q)
		return err
	}
	t := locusload.NewTarget(ks)
	switch row {
	case "get", "get-alone":
		return func(ctx context.Context, key []byte) error {
			_, _, err := t.Get(ctx, key)
			return err
		}, nil
	case "put", "put-alone":
		return func(ctx context.Context, key []byte) error { return t.Put(ctx, key, value) }, nil
	case "mix":
		return func(ctx context.Context, key []byte) error {
			if rand.IntN(100) < 5 {
				return t.Put(ctx, key, value)
			}
			_, _, err := t.Get(ctx, key)
			return err
		}, nil
	case "increment":
		return func(ctx context.Context, _ []byte) error {
			_, err := t.Increment(ctx, []byte("counter"))
			return err
		}, nil
	case "transfer", "transfer-alone":
		if transfer != nil {
			return func(ctx context.Context, key []byte) error { return transfer(ctx, db, key) }, nil
		}
	case "read-call":
		return func(ctx context.Context, key []byte) error {
			_, err := readCall.Call(ctx, ks.Key(key), nil)
			return err
		}, nil
	case "write-call":
		return func(ctx context.Context, key []byte) error {
			_, err := writeCall.Call(ctx, ks.Key(key), value)
			return err
		}, nil
	case "first-query": // each has a condition of its own, which is true for all records, so no remembered result serves it
		return func(ctx context.Context, _ []byte) error {
			return query(ctx, client.Query{Where: fmt.Sprint("x < ", 1<<15+rand.Int64N(1<<40))})
		}, nil
	case "large-query": // its results are too large to be remembered
		return func(ctx context.Context, _ []byte) error {
			return query(ctx, client.Query{GroupBy: []string{"x % 4096"}, Top: 1})
		}, nil
	}
	return nil, fmt.Errorf("this version has no row %q", row)
}

// measure returns the number of operations of each slot, by the slot's number since 1970. It has its own worker loop,
// because the generator is also built with the sources of older commits, which lack package parallel.
func measure(ctx context.Context, operation func(context.Context, []byte) error, clients int, parity int64, until time.Time) (map[int64]int64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	first := time.Now().UnixNano() / int64(slot)
	counts := make([]atomic.Int64, until.UnixNano()/int64(slot)-first+1)
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(uint64(i), 0))
			for now := time.Now(); now.Before(until) && ctx.Err() == nil; now = time.Now() {
				n := now.UnixNano() / int64(slot)
				if n%2 != parity {
					time.Sleep(time.Unix(0, (n+1)*int64(slot)).Sub(now))
					continue
				}
				if err := operation(ctx, load.AppendKey(nil, random.Uint64N(keys))); err != nil {
					cancel(err)
				}
				if end := time.Now().UnixNano(); end/int64(slot) == n && end%int64(slot) > int64(lead) {
					counts[n-first].Add(1)
				}
			}
		})
	}
	wg.Wait()
	bySlot := make(map[int64]int64)
	for i := range counts {
		if c := counts[i].Load(); c > 0 {
			bySlot[first+int64(i)] = c
		}
	}
	return bySlot, context.Cause(ctx)
}
