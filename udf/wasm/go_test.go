//go:build integration

package wasm

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/guestcache"
	"github.com/locuskv/locus/udf/internal/memstore"
)

func TestSquareInEveryLanguage(t *testing.T)     { testSquare(t, everyLanguage) }
func TestTransferInEveryLanguage(t *testing.T)   { testTransfer(t, everyLanguage) }
func TestCallOnKeysInEveryLanguage(t *testing.T) { testCallOnKeys(t, everyLanguage) }
func TestOrderInEveryLanguage(t *testing.T)      { testOrder(t, everyLanguage) }
func TestFixedSumInEveryLanguage(t *testing.T)   { testFixedSum(t, everyLanguage) }
func TestLargestBatch(t *testing.T)              { testLargestBatch(t, everyLanguage) }
func TestCheckoutInEveryLanguage(t *testing.T)   { testCheckout(t, everyLanguage) }
func TestOtherGuestsLackProcedureImports(t *testing.T) {
	testOtherGuestsLackProcedureImports(t, everyLanguage)
}

// TestEveryGuestIsBuilt: the examples in Go compile, those in C and Rust are committed, and the versions of the
// toolchains are recorded.
func TestEveryGuestIsBuilt(t *testing.T) {
	versions := string(moduleFile(t, "../../examples/toolchain.txt"))
	require.Regexp(t, regexp.MustCompile(`^go go\S+\nclang \S+\nrustc \S+\n$`), versions)
	for _, language := range everyLanguage {
		for _, name := range []string{"square", "transfer", "order", "fixedsum"} {
			require.NotEmpty(t, exampleModule(t, language, name))
		}
	}
}

// both returns a function of package examples/functions in two forms: native and as a guest.
func both(t *testing.T, name string) map[string]udf.Runnable {
	t.Helper()
	registry, err := udf.NewRegistry(functions.All()...)
	require.NoError(t, err)
	native, ok := registry.Lookup(name)
	require.True(t, ok)
	return map[string]udf.Runnable{
		"native": native,
		"guest":  example(t, name, exampleModule(t, "go", name)),
	}
}

func TestSquare(t *testing.T) {
	for name, f := range both(t, "square") {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, udf.KindPure, f.Kind())
			for arg, want := range map[string]string{"5": "25", "-3": "9", "null": "0", "": "0"} {
				out, err := f.CallPure(ctx, udf.CodecJSON, []byte(arg))
				require.NoError(t, err)
				require.Equal(t, want, string(out.Result))
			}
			_, err := f.CallPure(ctx, udf.CodecJSON, []byte(`"five"`))
			var invalid *api.InvalidArgumentError
			require.ErrorAs(t, err, &invalid)
			require.ErrorContains(t, err, "int64")
		})
	}
}

func TestFind(t *testing.T) {
	for name, f := range both(t, "find") {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, udf.KindMap, f.Kind())
			s := memstore.New(map[string]string{
				"a": "one", "b": "two", "c": "three", "d": "stone",
				// No two keys look alike, though JSON carries only texts that are UTF-8.
				"\xfe\x01": "one", "\xff\x01": "one", `\xff`: "one", `\x5cxff`: "one", `é\x`: "one",
			})
			s.BatchBytes = 20
			m, err := f.NewMapping(ctx, udf.CodecJSON, []byte(`"one"`))
			require.NoError(t, err)
			defer m.Close()
			var got []string
			for _, b := range s.Batches(udf.Span{}) {
				outputs, err := m.Map(ctx, b)
				require.NoError(t, err)
				for _, o := range outputs {
					got = append(got, string(o))
				}
			}
			require.Equal(t, []string{`"\\x5cx5cxff"`, `"\\x5cxff"`, `"a"`, `"d"`, `"é\\x"`, `"\\xfe\u0001"`, `"\\xff\u0001"`}, got)
			require.NotZero(t, m.Fuel())
			_, err = f.NewMapping(ctx, udf.CodecJSON, []byte("5"))
			var invalid *api.InvalidArgumentError
			require.ErrorAs(t, err, &invalid)
			require.ErrorContains(t, err, "string")
			_, err = f.NewAccumulator(ctx, udf.CodecJSON, nil)
			require.ErrorAs(t, err, &invalid)
		})
	}
}

// TestOutputsUpToTheLimit: the outputs of one batch may have udf.MaxOutputBytes, and the error for more names that
// limit. A Go guest that kept all outputs in its memory would run out of memory at 2.6 MB.
func TestOutputsUpToTheLimit(t *testing.T) {
	const (
		escaped = 3997                                   // bytes of a key that JSON encodes in six bytes each
		counted = 2 + 3 + 6*escaped + udf.OutputOverhead // counted bytes of one output
		most    = udf.MaxOutputBytes / counted           // number of outputs that fit
	)
	keys := func(n int) []byte {
		s := memstore.New(nil)
		s.BatchBytes = 1 << 20
		for i := range n {
			s.Data[fmt.Sprintf("%03d", i)+strings.Repeat("\x01", escaped)] = ""
		}
		return s.Batches(udf.Span{})[0]
	}
	find := both(t, "find")
	// Encoding so many escapes takes more than the default fuel, and a second on a busy machine.
	slow := newRuntime(t, Options{CacheDir: guestcache.Dir(), Fuel: 1e9, CallTimeout: time.Minute})
	find["guest"] = compile(t, slow, "find", exampleModule(t, "go", "find"))
	for name, f := range find {
		t.Run(name, func(t *testing.T) {
			m, err := f.NewMapping(ctx, udf.CodecJSON, []byte(`""`))
			require.NoError(t, err)
			defer m.Close()
			for range 2 { // on the same instance
				outputs, err := m.Map(ctx, keys(most))
				require.NoError(t, err)
				require.Len(t, outputs, most)
				for i, o := range outputs {
					require.Len(t, o, counted-udf.OutputOverhead)
					require.Equal(t, fmt.Sprintf(`"%03d`, i), string(o[:4]), "in the order of the records")
				}
			}
			_, err = m.Map(ctx, keys(most+1))
			require.Equal(t, udf.TooManyOutputs("find", (most+1)*counted), err)
		})
	}
}

func TestCounter(t *testing.T) {
	for name, f := range both(t, "counter") {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, udf.KindReadWrite, f.Kind())
			s := memstore.New(map[string]string{"bad": "forty"})
			info := udf.Info{Key: []byte("visits")}
			for i, want := range []string{"2", "4", "6"} {
				out, err := f.CallWrite(ctx, s, info, udf.CodecJSON, []byte("2"))
				require.NoError(t, err)
				require.Equal(t, want, string(out.Result), i)
			}
			require.Equal(t, "6", s.Data["visits"])

			_, err := f.CallWrite(ctx, s, udf.Info{Key: []byte("bad")}, udf.CodecJSON, []byte("2"))
			require.Equal(t, &api.FunctionError{Function: "counter", Code: functions.CodeNotANumber, Message: "the key does not hold a decimal number"}, err)
			for _, c := range [][2]string{{"9223372036854775807", "1"}, {"-9223372036854775808", "-1"}} {
				s.Data["visits"] = c[0]
				_, err = f.CallWrite(ctx, s, info, udf.CodecJSON, []byte(c[1]))
				require.Equal(t, &api.FunctionError{Function: "counter", Code: functions.CodeOverflow, Message: "the sum has more than 64 bits"}, err)
				require.Equal(t, c[0], s.Data["visits"])
			}
			s.Err = api.ErrNotOneGroup
			_, err = f.CallWrite(ctx, s, info, udf.CodecJSON, []byte("2"))
			require.Equal(t, api.ErrNotOneGroup, err)
		})
	}
}

// TestGoGuestDies: if a Go guest crashes, the error has the message of Go's runtime.
func TestGoGuestDies(t *testing.T) {
	r := newRuntime(t, Options{MemoryLimitPages: 80, CacheDir: guestcache.Dir()})
	f := compile(t, r, "square", exampleModule(t, "go", "square"))
	_, err := f.CallPure(ctx, udf.CodecJSON, []byte(`"`+strings.Repeat("x", 3<<20)+`"`))
	var got *api.FunctionError
	require.ErrorAs(t, err, &got)
	require.Equal(t, int64(udf.CodeCrashed), got.Code)
	require.Equal(t, "it needs more than its memory of 5 MiB", got.Message)
	require.NotContains(t, got.Message, "goroutine")
	out, err := f.CallPure(ctx, udf.CodecJSON, []byte("7"))
	require.NoError(t, err)
	require.Equal(t, "49", string(out.Result))
}
