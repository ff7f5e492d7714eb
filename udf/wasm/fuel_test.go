package wasm

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
)

// forever returns an endless loop around code that leaves no value on the stack.
func forever(code ...[]byte) []byte {
	return slices.Concat([]byte{0x03, 0x40}, slices.Concat(code...), []byte{0x0c, 0x00, 0x0b}, i64Const(0))
}

// calling returns a guest whose locus_call has the given body.
func calling(body []byte, imports ...guestImport) *guest {
	g := plainGuest().change("locus_call", func(f *guestFunc) { f.body = body })
	g.imports = imports
	return g
}

var (
	drop        = []byte{0x1a}
	callFirst   = []byte{0x10, 0} // the first function, which is the import
	bulkFill    = []byte{0xfc, 11, 0}
	bulkCopy    = []byte{0xfc, 10, 0, 0}
	memoryGrow  = []byte{0x40, 0}
	unreachable = []byte{0x00}
)

// callTree returns a guest without a loop that runs very long: each of its functions calls the previous one twice,
// and the entry calls the last one.
func callTree() *guest {
	g := calling(nil)
	g.funcs = append(g.funcs, guestFunc{name: "leaf"})
	for depth := range 60 {
		below := byte(len(g.funcs) - 1)
		g.funcs = append(g.funcs, guestFunc{name: "f" + string(rune('A'+depth)), body: []byte{0x10, below, 0x10, below}})
	}
	return g.change("locus_call", func(f *guestFunc) {
		f.body = append([]byte{0x10, byte(len(g.funcs) - 1)}, i64Const(0)...)
	})
}

// TestHostileGuests: each of these guests is stopped with an error that says why. Its instance is discarded, and the
// function can be called again.
func TestHostileGuests(t *testing.T) {
	const fuel = 20_000_000
	out := &api.FuelError{Function: "f", Limit: fuel}
	locus := func(name, params, results string) guestImport { return guestImport{"locus", name, params, results} }
	wasi := func(name, params string) guestImport { return guestImport{"wasi_snapshot_preview1", name, params, "i"} }
	for name, c := range map[string]struct {
		guest *guest
		want  error
	}{
		"spins":               {calling(forever()), out},
		"recurses":            {calling([]byte{0x20, 0, 0x20, 1, 0x20, 2, 0x10, 3}), crashed("f", "stack overflow: its calls are nested too deeply")},
		"calls without loops": {callTree(), out},
		"grows without end":   {calling(forever(i32Const(1), memoryGrow, drop)), out},
		"asks for too much":   {calling(forever(i32Const(-1), memoryGrow, drop)), out},
		"fills":               {calling(forever(i32Const(0), i32Const(0), i32Const(1<<16), bulkFill)), out},
		"copies":              {calling(forever(i32Const(8), i32Const(0), i32Const(1<<16-8), bulkCopy)), out},
		"asks the host":       {calling(forever(callFirst, drop), locus("timestamp", "", "l")), out},
		"draws":               {calling(forever(i32Const(0), i32Const(1<<16), callFirst), locus("random", "ii", "")), out},
		"logs":                {calling(forever(i32Const(0), i32Const(1<<16), callFirst), locus("log", "ii", "")), out},
		"draws from WASI":     {calling(forever(i32Const(0), i32Const(1<<16), callFirst, drop), wasi("random_get", "ii")), out},
		"polls": {calling(forever(i32Const(0), i32Const(0), i32Const(1000), i32Const(60000), callFirst, drop),
			wasi("poll_oneoff", "iiii")), out},
		"writes to nowhere": {calling(forever(i32Const(1), i32Const(0), i32Const(8000), i32Const(65000), callFirst, drop),
			wasi("fd_write", "iiii")), out},
		"traps":                  {calling(unreachable), crashed("f", "wasm error: unreachable")},
		"returns a huge length":  {calling(result(0, 1<<32-1)), &api.LimitError{What: `result of function "f"`, Limit: 4 << 20, Got: 1<<32 - 1}},
		"returns what is not it": {calling(result(1<<31, 100)), crashed("f", "it gave the host 100 bytes at 0x80000000, which is outside of its memory of 65536 bytes")},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuntime(t, Options{Fuel: fuel, MaxInstances: 1, CallTimeout: time.Hour})
			f := compile(t, r, "f", c.guest.bytes())
			for range 2 {
				used, err := f.CallPure(ctx, udf.CodecRaw, nil)
				require.Equal(t, c.want, err)
				if c.want == error(out) {
					require.Equal(t, uint64(fuel), used.Fuel)
				}
				if _, refused := c.want.(*api.LimitError); !refused {
					require.Empty(t, f.pool.idle, "the instance is discarded")
				}
			}
		})
	}
}

// TestMemoryEnds: memory can grow to the limit, and only pages that were added cost fuel.
func TestMemoryEnds(t *testing.T) {
	grow := calling(slices.Concat(i32Const(255), memoryGrow, drop, i32Const(1), memoryGrow, []byte{0xac})) // extend: -1 is a result of 4 GiB - 1
	f := compile(t, newRuntime(t, Options{}), "f", grow.bytes())
	out, err := f.CallPure(ctx, udf.CodecRaw, nil)
	require.ErrorContains(t, err, "is 4294967295, more than the limit", "memory.grow answered -1")
	require.Equal(t, uint64(6+255*8192+64), out.Fuel)
}

// TestFuelIsExact: the fuel that a call has used is enough to run the same call again, and one instruction less is
// not.
func TestFuelIsExact(t *testing.T) {
	r := newRuntime(t, Options{MaxInstances: 1})
	f := hostile(t, r, "pure")
	call := func(fuel int64) (uint64, error) {
		r.options.Fuel = fuel
		out, err := f.CallPure(ctx, udf.CodecRaw, []byte("=some text"))
		return out.Fuel, err
	}
	used, err := call(1_000_000)
	require.NoError(t, err)
	again, err := call(int64(used))
	require.NoError(t, err)
	require.Equal(t, used, again)
	_, err = call(int64(used) - 1)
	require.Equal(t, &api.FuelError{Function: "pure", Limit: used - 1}, err)
	r.options.Fuel = 1_000_000
	require.Equal(t, uint64(1), visits(t, f), "a new instance")
}

// TestFuelAddsUp: the fuel of an accumulator is the sum of that of its entries, and each entry has the full limit.
func TestFuelAddsUp(t *testing.T) {
	r := newRuntime(t, Options{MaxInstances: 1, Fuel: 5_000})
	s := memstore.New(map[string]string{"a": "1", "b": "2"})
	batch := s.Batches(udf.Span{})[0]
	f := hostile(t, r, "range")
	a, err := f.NewAccumulator(ctx, udf.CodecRaw, nil)
	require.NoError(t, err)
	defer a.Close()
	before := a.Fuel()
	require.NoError(t, a.Add(ctx, batch))
	each := a.Fuel() - before
	require.Positive(t, each)
	for n := range uint64(100) {
		require.NoError(t, a.Add(ctx, batch))
		require.Equal(t, before+(n+2)*each, a.Fuel())
	}
	require.Greater(t, a.Fuel(), uint64(5_000))
}

// TestTimeBound: the time limit of an entry is checked whenever the guest calls the host.
func TestTimeBound(t *testing.T) {
	r := newRuntime(t, Options{MaxInstances: 1, WriteTimeout: time.Nanosecond})
	f := hostile(t, r, "writer")
	s := memstore.New(nil)
	_, err := f.CallWrite(ctx, s, udf.Info{}, udf.CodecRaw, []byte("pk"))
	require.Equal(t, &api.FuelError{Function: "writer", Bound: time.Nanosecond}, err)
	require.ErrorIs(t, err, api.ErrFuelExhausted)
	require.Empty(t, s.Data)
	require.Empty(t, f.pool.idle)
}

// endingStore is a store that ends the caller's context during a read.
type endingStore struct {
	*memstore.Store
	end context.CancelFunc
}

func (v endingStore) Get(key []byte) ([]byte, bool, error) {
	v.end()
	return v.Store.Get(key)
}

// TestCallerLeaves: if the caller's context ends, the guest is stopped, and the next call of the function is not
// affected.
func TestCallerLeaves(t *testing.T) {
	f := hostile(t, newRuntime(t, Options{MaxInstances: 1}), "reader")
	read := func(ctx context.Context, end context.CancelFunc) error {
		_, err := f.CallRead(ctx, endingStore{memstore.New(nil), end}, udf.Info{}, udf.CodecRaw, []byte("gk"))
		return err
	}
	// A guest that reads in an endless loop is stopped at a read. The next call is not.
	scanning, stop := context.WithCancel(ctx)
	forEver := calling(forever(i32Const(0), i32Const(0), i32Const(0), i32Const(0), callFirst, drop), guestImport{"locus", "get", "iiii", "l"}).
		describe("locus 1\nfunction f read-only raw\n")
	reading := compile(t, newRuntime(t, Options{Fuel: 1 << 60, CallTimeout: time.Hour}), "f", forEver.bytes())
	go stop()
	_, err := reading.CallRead(scanning, memstore.New(nil), udf.Info{}, udf.CodecRaw, nil)
	require.Equal(t, context.Canceled, err)
	for range 100 {
		ending, end := context.WithCancel(ctx)
		if err := read(ending, end); err != nil {
			require.ErrorIs(t, err, context.Canceled)
		}
		require.NoError(t, read(ctx, func() {}))
	}
}

// TestPrices: the host's work costs fuel, in addition to the guest's instructions.
func TestPrices(t *testing.T) {
	r := newRuntime(t, Options{})
	for name, c := range map[string]struct {
		body         []byte
		importName   string
		params       string
		results      string
		instructions int
		price        uint64
	}{
		"timestamp": {slices.Concat(callFirst, drop), "timestamp", "", "l", 2, hostFuel},
		"random":    {slices.Concat(i32Const(0), i32Const(1000), callFirst), "random", "ii", "", 3, hostFuel + 1000*randomFuel},
		"key":       {slices.Concat(i32Const(0), i32Const(1000), callFirst, drop), "key", "ii", "l", 4, hostFuel},
		"put": {slices.Concat(i32Const(0), i32Const(80), i32Const(0), i32Const(800), i64Const(0), callFirst, drop),
			"put", "iiiil", "i", 7, hostFuel + 880/bytesPerFuel},
	} {
		g := calling(append(c.body, i64Const(0)...), guestImport{"locus", c.importName, c.params, c.results}).describe("locus 1\nfunction f read-write raw\n")
		f := compile(t, r, "f", g.bytes())
		out, err := f.CallWrite(ctx, memstore.New(nil), udf.Info{}, udf.CodecRaw, nil)
		require.NoError(t, err, name)
		require.Equal(t, uint64(c.instructions)+1+c.price, out.Fuel, name)
	}
}

// TestStackOverflow: if a guest's local variables overflow its stack, the error says so, and not only that an access
// was outside of its memory.
func TestStackOverflow(t *testing.T) {
	f, err := newRuntime(t, Options{}).Compile(ctx, "pure", moduleFile(t, "testdata/hostile.wasm"))
	require.NoError(t, err)
	defer f.Close()
	_, err = f.CallPure(ctx, udf.CodecRaw, []byte("d"))
	var failed *api.FunctionError
	require.ErrorAs(t, err, &failed)
	require.Regexp(t, "^wasm error: out of bounds memory access: its stack has overflowed: .* link it with a larger stack", failed.Message)
}

// TestFuelNamesTheStep: a range function that used up its fuel is told in which of its steps.
func TestFuelNamesTheStep(t *testing.T) {
	for export, want := range map[string]string{
		"locus_range_add": "adding records", "locus_range_merge": "merging an accumulator of 3 bytes" + smaller,
		"locus_range_encode": "encoding its accumulator" + smaller, "locus_range_result": "computing its result",
	} {
		g := plainGuest().describe("locus 1\nfunction f range raw\n")
		g.funcs = append(g.funcs,
			guestFunc{name: "locus_range_init", params: "iii"}, guestFunc{name: "locus_range_add", params: "ii"}, guestFunc{name: "locus_range_merge", params: "ii"},
			guestFunc{name: "locus_range_encode", results: "l", body: i64Const(0)}, guestFunc{name: "locus_range_result", results: "l", body: i64Const(0)})
		g.change(export, func(f *guestFunc) {
			f.body = forever()
			if f.results == "" {
				f.body = append(f.body, 0x1a) // drop
			}
		})
		f := compile(t, newRuntime(t, Options{Fuel: 1_000_000}), "f", g.bytes())
		a, err := f.NewAccumulator(ctx, udf.CodecRaw, nil)
		require.NoError(t, err)
		err = a.Add(ctx, packed.Append(nil, []byte("k"), nil, 1, 0))
		if err == nil {
			_, err = a.Encode(ctx)
		}
		a.Close()
		if err == nil {
			_, err = f.Result(ctx, udf.CodecRaw, nil, [][]byte{[]byte("abc")})
		}
		require.Equal(t, &api.FuelError{Function: "f", Limit: 1_000_000, Step: want}, err)
	}
}
