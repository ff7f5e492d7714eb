package wasm

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/internal/timelimit"
)

// TestErrorOfTheCallersLimit: a guest that ends at its caller's time limit has not exceeded its own, also if the timer of
// the context is late.
func TestErrorOfTheCallersLimit(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	g := calling(forever(callFirst, drop), guestImport{"locus", "timestamp", "", "l"}).describe("locus 1\nfunction f read-write raw\n")
	f := compile(t, newRuntime(t, Options{Fuel: quickFuel, WriteFuel: quickFuel, WriteTimeout: time.Hour}), "f", g.bytes())
	for waited := range 40 {
		limited := timelimit.With(ctx, time.Now().Add(3*time.Millisecond))
		if waited%2 == 1 {
			limited.Done() // as if it had waited for an instance
		}
		_, err := f.CallWrite(limited, memstore.New(nil), udf.Info{}, udf.CodecRaw, nil)
		limited.Stop()
		require.Equal(t, context.DeadlineExceeded, err)
	}
}

// TestLoopsEndAtTheCallersLimit: a loop that calls no import ends soon after its caller's time limit, in the interpreter
// too, where its fuel lasts for many seconds.
func TestLoopsEndAtTheCallersLimit(t *testing.T) {
	spins := calling(forever()).describe("locus 1\nfunction f read-write raw\n")
	for _, interpreter := range []bool{false, true} {
		f := compile(t, newRuntime(t, Options{Interpreter: interpreter, WriteTimeout: time.Hour}), "f", spins.bytes())
		limited := timelimit.With(ctx, time.Now().Add(50*time.Millisecond))
		_, err := f.CallWrite(limited, memstore.New(nil), udf.Info{}, udf.CodecRaw, nil)
		limited.Stop()
		// Compiled code needs no timer, because it uses up so little fuel at once.
		if fuel := new(api.FuelError); !interpreter && errors.As(err, &fuel) {
			require.Positive(t, fuel.Limit)
			require.LessOrEqual(t, fuel.Limit, uint64(quickFuel))
			continue
		}
		require.Equal(t, context.DeadlineExceeded, err, "interpreter: %t", interpreter)
	}
}
