//go:build integration

package aims

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

// BenchmarkPutsBesideLoops puts records into a range, alone and while 16 other clients call a WebAssembly function on
// it that loops until its fuel is used up. A read-write function runs in the range's sequencer, a read-only one beside it.
func BenchmarkPutsBesideLoops(b *testing.B) {
	module, err := os.ReadFile("../functions/guests/hostile.wasm")
	require.NoError(b, err)
	for _, kind := range []string{"write", "read"} {
		for _, writers := range []int{4, 64} {
			b.Run(fmt.Sprintf("%s/writers=%d", kind, writers), func(b *testing.B) {
				putsBesideLoops(b, "bench-hostile-"+kind, module, writers)
			})
		}
	}
}

func putsBesideLoops(b *testing.B, function string, module []byte, writers int) {
	db, c := start(b, 3, noLoadSplits)
	_, err := db.RegisterFunction(b.Context(), function, module)
	require.NoError(b, err)
	callers := make([]*client.DB, 16)
	for i := range callers {
		callers[i] = open(b, c)
	}
	o := load.Defaults()
	o.Workload = "put"
	o.Clients = writers
	o.Warmup = 0
	o.Duration = 5 * time.Second
	ks, f := db.Keyspace("default"), figures{}
	for b.Loop() {
		alone := underLoad(b, ks, o)
		stop := callLoops(b, callers, function)
		together := underLoad(b, ks, o)
		stop()
		f.add("alone-puts/s", alone.Rate)
		f.add("rate-beside/alone", together.Rate/alone.Rate)
		f.addTime("p99-alone", alone.P99.Duration())
		f.addTime("slowest-beside", together.Max.Duration())
		f.add("p99-beside/alone", float64(together.P99/alone.P99))
	}
	f.report(b)
}

// callLoops makes each client call the function again and again. stop waits for the calls under way, so that none of
// them runs in the next turn.
func callLoops(b *testing.B, callers []*client.DB, function string) (stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	loop := client.NewFunc[[]byte, []byte](function, client.Raw)
	var calls sync.WaitGroup
	for i, db := range callers {
		calls.Go(func() {
			for ctx.Err() == nil {
				_, err := loop.Call(b.Context(), db.Keyspace("default").Key(key(i)), []byte("s"))
				var overloaded *client.OverloadedError
				if !errors.Is(err, client.ErrFuelExhausted) && !errors.As(err, &overloaded) {
					b.Errorf("a looping call ended with %v", err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		calls.Wait()
	}
}
