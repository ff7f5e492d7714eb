package wasm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/internal/shape"
)

// languages names languages with an SDK. Each has the same five examples.
type languages []string

var everyLanguage = languages{"go", "c", "rust"}

// exampleModule returns the module of an example. Those in Go are built, which the default tests must not do.
func exampleModule(t testing.TB, language, name string) []byte {
	t.Helper()
	if language == "go" {
		return goguest.Module(t, "examples/guests/go/"+name)
	}
	return moduleFile(t, guests+language+"/"+name+".wasm")
}

// TestExamplesInCAndRust tests the committed examples. The integration tests in go_test.go add those in Go.
func TestExamplesInCAndRust(t *testing.T) {
	for name, test := range map[string]func(*testing.T, languages){
		"Square":                          testSquare,
		"Transfer":                        testTransfer,
		"CallOnKeys":                      testCallOnKeys,
		"Order":                           testOrder,
		"FixedSum":                        testFixedSum,
		"LargestBatch":                    testLargestBatch,
		"Checkout":                        testCheckout,
		"OtherGuestsLackProcedureImports": testOtherGuestsLackProcedureImports,
	} {
		t.Run(name, func(t *testing.T) { test(t, languages{"c", "rust"}) })
	}
}

// each runs a test on the guests of an example.
func (in languages) each(t *testing.T, name string, test func(t *testing.T, f *Function)) {
	for _, language := range in {
		t.Run(language, func(t *testing.T) {
			if language == "go" && testing.Short() {
				t.Skip("compiling a guest in Go takes long under the race detector; without -short it is run")
			}
			test(t, example(t, name, exampleModule(t, language, name)))
		})
	}
}

// isBadArgument requires the error of a function that can't read its argument. The text differs between the SDKs.
func isBadArgument(t *testing.T, err error, what any) {
	t.Helper()
	var invalid *api.InvalidArgumentError
	require.True(t, errors.As(err, &invalid), "%v: %v", what, err)
	require.Regexp(t, `^function "?[a-z-]+"? `, invalid.Reason, "it names the function")
}

func testSquare(t *testing.T, in languages) {
	in.each(t, "square", func(t *testing.T, f *Function) {
		require.Equal(t, udf.KindPure, f.Kind())
		for arg, want := range map[string]string{
			"5": "25", "-3": "9", "0": "0", "-0": "0", " 7\n": "49", "null": "0", "": "0",
			"3037000499": "9223372030926249001", "-3037000499": "9223372030926249001",
		} {
			out, err := f.CallPure(ctx, udf.CodecJSON, []byte(arg))
			require.NoError(t, err, "%q", arg)
			require.Equal(t, want, string(out.Result), "%q", arg)
		}
		for _, arg := range []string{"3037000500", "-3037000500", "4294967296", "-9223372036854775808", "9223372036854775807"} {
			_, err := f.CallPure(ctx, udf.CodecJSON, []byte(arg))
			require.Equal(t, &api.FunctionError{Function: "square", Code: 2, Message: "the square has more than 64 bits"}, err, arg)
		}
		for _, arg := range []string{`"five"`, "1.5", "1e3", "01", "-", "+1", " ", "5 5", "9223372036854775808", "-9223372036854775809", "99999999999999999999999", "[1]"} {
			_, err := f.CallPure(ctx, udf.CodecJSON, []byte(arg))
			isBadArgument(t, err, arg)
		}
	})
}

func testTransfer(t *testing.T, in languages) {
	accounts := map[string]string{
		"accounts/alice": "100", "accounts/bob": "5", "accounts/text": "much", "accounts/rich": fmt.Sprint(int64(math.MaxInt64 - 10)),
		"accounts/debt": "-7", "accounts/long": strings.Repeat("9", 500), "accounts/empty": "",
	}
	info := udf.Info{Key: []byte("accounts/")}
	in.each(t, "transfer", func(t *testing.T, f *Function) {
		require.Equal(t, udf.KindReadWrite, f.Kind())
		require.Equal(t, []string{"accounts/"}, f.Capabilities().Reads.Prefixes)
		require.Equal(t, []string{"accounts/"}, f.Capabilities().Writes.Prefixes)
		require.EqualValues(t, 64, f.Capabilities().Limits.Result)

		s := memstore.New(accounts)
		for _, c := range []struct{ arg, want string }{{"alice bob 30", "70 35"}, {"bob alice 35", "0 105"}, {"alice debt 10", "95 3"}, {"alice rich 10", fmt.Sprintf("85 %d", int64(math.MaxInt64))}} {
			out, err := f.CallWrite(ctx, s, info, udf.CodecRaw, []byte(c.arg))
			require.NoError(t, err)
			require.Equal(t, c.want, string(out.Result))
		}
		require.Equal(t, "85", s.Data["accounts/alice"])
		require.Equal(t, "0", s.Data["accounts/bob"])
		require.Equal(t, "3", s.Data["accounts/debt"])

		s = memstore.New(accounts)
		for arg, want := range map[string]*api.FunctionError{
			"bob alice 6":   {Code: 1, Message: "there is not enough in the account"},
			"debt alice 1":  {Code: 1, Message: "there is not enough in the account"},
			"alice carol 1": {Code: 2, Message: "there is no such account"},
			"carol alice 1": {Code: 2, Message: "there is no such account"},
			"alice text 1":  {Code: 3, Message: "an account does not hold a decimal number"},
			"empty alice 1": {Code: 3, Message: "an account does not hold a decimal number"},
			"alice rich 11": {Code: 4, Message: "the account can't hold that much"},
		} {
			want.Function = "transfer"
			_, err := f.CallWrite(ctx, s, info, udf.CodecRaw, []byte(arg))
			require.Equal(t, want, err, arg)
		}
		_, err := f.CallWrite(ctx, s, info, udf.CodecRaw, []byte("long alice 1"))
		var refused *api.FunctionError
		require.ErrorAs(t, err, &refused, "a value that is longer than any balance")
		for _, arg := range []string{"", "alice bob", "alice bob 1 ", "alice bob 1 2", "alice alice 1", "alice bob 0", "alice bob -1", "alice bob +1", "alice bob x", " alice bob", "  1", strings.Repeat("n", 65) + " bob 1"} {
			_, err := f.CallWrite(ctx, s, info, udf.CodecRaw, []byte(arg))
			isBadArgument(t, err, arg)
		}
		require.Equal(t, accounts, s.Data, "failed calls write nothing")

		_, err = f.CallWrite(ctx, s, udf.Info{Key: []byte("vault/")}, udf.CodecRaw, []byte("alice bob 1"))
		require.Equal(t, &api.PermissionError{Function: "transfer", Action: "read", Key: []byte("vault/alice"), Prefixes: [][]byte{[]byte("accounts/")}}, err)
	})
}

func testCallOnKeys(t *testing.T, in languages) {
	a, long := "accounts/a", "accounts/"+strings.Repeat("z", 4087)
	on := func(keys ...string) (info udf.Info) {
		for _, key := range keys {
			info.Key, info.Keys = []byte(keys[0]), append(info.Keys, []byte(key))
		}
		return info
	}
	in.each(t, "transfer", func(t *testing.T, f *Function) {
		s := memstore.New(map[string]string{a: "100", long: "5", "accounts/b": "0"})
		for _, c := range []struct {
			info      udf.Info
			arg, want string
		}{
			{on(a, long), "30", "70 35"},
			{on(long, a), "1", "34 71"},
			{udf.Info{Key: []byte("accounts/")}, "a b 1", "70 1"}, // the instance keeps no keys from the call before
		} {
			arg := []byte(c.arg + "!")
			out, err := f.CallWrite(ctx, s, c.info, udf.CodecRaw, arg[:len(c.arg)])
			require.NoError(t, err)
			require.Equal(t, c.want, string(out.Result))
			require.Equal(t, c.arg+"!", string(arg), "the keys are not appended in the caller's memory")
		}
		for i, info := range []udf.Info{on(a), on(a, a), on(slices.Repeat([]string{long, a}, api.MaxCallKeys/2)...)} {
			_, err := f.CallWrite(ctx, s, info, udf.CodecRaw, []byte("1"))
			isBadArgument(t, err, i)
		}
		_, err := f.CallWrite(ctx, s, on(a, long), udf.CodecRaw, nil)
		isBadArgument(t, err, "no argument")
		require.Equal(t, map[string]string{a: "70", long: "34", "accounts/b": "1"}, s.Data)
	})
	t.Run("a module without locus_call_keys", func(t *testing.T) {
		s := memstore.New(nil)
		_, err := example(t, "order", moduleFile(t, guests+"c/order.wasm")).CallWrite(ctx, s, on("1", "2"), udf.CodecRaw, []byte("tea"))
		require.NoError(t, err)
		require.Equal(t, map[string]string{"1": "tea"}, s.Data)
	})
}

func testOrder(t *testing.T, in languages) {
	info := udf.Info{Key: []byte("order 1")}
	in.each(t, "order", func(t *testing.T, f *Function) {
		require.Equal(t, []string{"counter"}, f.Capabilities().Sends.Functions)
		require.True(t, f.Sends())
		s := memstore.New(nil)
		_, err := f.CallWrite(ctx, s, info, udf.CodecRaw, []byte("tea"))
		require.NoError(t, err)
		require.Equal(t, map[string]string{"order 1": "tea"}, s.Data)
		require.Equal(t, []shape.Message{{Keyspace: "sales", Key: []byte("tea"), Function: "counter", Codec: udf.CodecJSON, Argument: []byte("1")}}, s.Sent)
		_, err = f.CallWrite(ctx, s, info, udf.CodecRaw, nil)
		isBadArgument(t, err, "no product")
		require.Len(t, s.Sent, 1)
	})
	require.False(t, example(t, "transfer", moduleFile(t, guests+"c/transfer.wasm")).Sends())
}

// fixedRecords returns n records of the given size, with a known number in the field at offset, and the sum of these
// numbers.
func fixedRecords(n, size, offset int) (s *memstore.Store, sum uint64) {
	s = memstore.New(nil)
	for i := range n {
		value := make([]byte, size)
		for k := range value {
			value[k] = byte(i * k)
		}
		field := uint64(i)*0x9e3779b97f4a7c15 - 12345
		binary.LittleEndian.PutUint64(value[offset:], field)
		sum += field
		s.Data[fmt.Sprintf("r%06d", i)] = string(value)
	}
	return s, sum
}

func testFixedSum(t *testing.T, in languages) {
	s, sum := fixedRecords(3000, 100, 40) // 340 KB: several batches
	want := fmt.Sprintf(`{"count":3000,"sum":%d}`, int64(sum))
	in.each(t, "fixedsum", func(t *testing.T, f *Function) {
		require.Equal(t, udf.KindRange, f.Kind())
		var accs [][]byte
		for _, span := range []udf.Span{{End: []byte("r001")}, {Start: []byte("r001"), End: []byte("r002")}, {Start: []byte("r002")}, {Start: []byte("z")}} {
			a, err := f.NewAccumulator(ctx, udf.CodecJSON, []byte("40"))
			require.NoError(t, err)
			for _, b := range s.Batches(span) {
				require.NoError(t, a.Add(ctx, b))
			}
			b, err := a.Encode(ctx)
			require.NoError(t, err)
			require.Len(t, b, 16)
			accs = append(accs, b)
			a.Close()
		}
		half, err := f.Merge(ctx, udf.CodecJSON, []byte("40"), accs[2:])
		require.NoError(t, err)
		out, err := f.Result(ctx, udf.CodecJSON, []byte("40"), [][]byte{half.Result, accs[1], accs[0]})
		require.NoError(t, err)
		require.Equal(t, want, string(out.Result))
		out, err = f.Result(ctx, udf.CodecJSON, nil, nil)
		require.NoError(t, err)
		require.Equal(t, `{"count":0,"sum":0}`, string(out.Result), "no records, and the default offset of 0")

		for _, arg := range []string{`"n"`, "-1", "1.5", "524281", "99999999999999999999", "{}"} {
			_, err := f.NewAccumulator(ctx, udf.CodecJSON, []byte(arg))
			isBadArgument(t, err, arg)
		}
		a, err := f.NewAccumulator(ctx, udf.CodecJSON, []byte("93"))
		require.NoError(t, err)
		defer a.Close()
		require.Equal(t, &api.FunctionError{Function: "fixedsum", Code: 1, Message: "a value ends before the field does"}, a.Add(ctx, s.Batches(udf.Span{})[0]))
		_, err = f.Result(ctx, udf.CodecJSON, nil, [][]byte{[]byte("short")})
		require.Equal(t, &api.FunctionError{Function: "fixedsum", Message: "an accumulator is not 16 bytes long"}, err)
	})
}

// testLargestBatch: a batch can have 64 KiB plus the longest record. The buffers of all guests must take it.
func testLargestBatch(t *testing.T, in languages) {
	s, _ := fixedRecords(600, 100, 0)
	s.Data["r9"] = strings.Repeat("\x01", 512<<10)
	batches := s.Batches(udf.Span{})
	require.Len(t, batches, 2)
	batches = [][]byte{append(batches[0], batches[1]...), batches[0]}
	in.each(t, "fixedsum", func(t *testing.T, f *Function) {
		a, err := f.NewAccumulator(ctx, udf.CodecJSON, nil)
		require.NoError(t, err)
		defer a.Close()
		for _, b := range batches {
			require.NoError(t, a.Add(ctx, b))
		}
	})
}

// TestSmallGuests: an instance of a guest in C or Rust takes less than 0.3 MB, even after batches of the usual size.
func TestSmallGuests(t *testing.T) {
	s, _ := fixedRecords(3000, 100, 0)
	for _, path := range []string{"c/fixedsum", "rust/fixedsum", "c/square", "rust/square", "c/transfer", "rust/transfer", "c/fieldsum"} {
		name := path[strings.Index(path, "/")+1:]
		f := compile(t, newRuntime(t, Options{MaxInstances: 1}), name, moduleFile(t, guests+path+".wasm"))
		require.LessOrEqual(t, len(memories(f)[0]), 128<<10, "%s begins small", path)
		if f.Kind() != udf.KindRange {
			continue
		}
		arg := []byte("0")
		if name == "fieldsum" {
			arg = []byte(`"n"`)
		}
		a, err := f.NewAccumulator(ctx, udf.CodecJSON, arg)
		require.NoError(t, err)
		for _, b := range s.Batches(udf.Span{}) {
			require.NoError(t, a.Add(ctx, b))
		}
		a.Close()
		require.Less(t, len(memories(f)[0]), 300_000, path)
	}
}

// TestRustSDK covers the parts of the crate that the examples do not use.
func TestRustSDK(t *testing.T) {
	r := newRuntime(t, Options{MaxInstances: 1})
	function := func(name string) *Function { return compile(t, r, name, moduleFile(t, "testdata/everything.wasm")) }
	s := memstore.New(map[string]string{"gone": "1"})
	for i := range 3000 { // several batches; every third record expires
		s.Data[fmt.Sprintf("k%04d", i)] = strings.Repeat("v", 95)
	}
	out, err := function("scan").CallRead(ctx, s, udf.Info{}, udf.CodecRaw, []byte("k"))
	require.NoError(t, err)
	require.Equal(t, "3000 300000 1000", string(out.Result))
	s.Data["z"] = strings.Repeat("z", 200<<10)
	_, err = function("scan").CallRead(ctx, s, udf.Info{}, udf.CodecRaw, []byte("k"))
	require.Equal(t, &api.FunctionError{Function: "scan", Message: "what the host gave is longer than the buffer for it"}, err)

	info := udf.Info{ID: udf.CallID{1, 2, 3}, Timestamp: 0x1122334455667788, Key: []byte("the key")}
	log := &shape.CallLog{Context: ctx}
	out, err = function("misc").CallWrite(log, s, info, udf.CodecRaw, []byte("value"))
	require.NoError(t, err)
	var random [8]byte
	source, _ := callctx.Of(ctx).Random("misc", info.Key, info.ID[:])
	_, _ = source.Read(random[:])
	require.Equal(t, string(info.ID[:])+"\x88\x77\x66\x55\x44\x33\x22\x11"+string(random[:])+"the key", string(out.Result))
	require.Equal(t, "value", s.Data["written"])
	require.Equal(t, 1500*time.Millisecond, s.TTL["written"])
	require.NotContains(t, s.Data, "gone")
	require.Equal(t, []string{"a line"}, log.Lines())

	log = &shape.CallLog{Context: ctx}
	_, err = function("panic").CallPure(log, udf.CodecRaw, []byte("x"))
	require.Equal(t, crashed("panic", "wasm error: unreachable"), err)
	require.Len(t, log.Lines(), 1)
	require.Regexp(t, `^panic at .*everything\.rs:\d+$`, log.Lines()[0])

	keys := function("keys")
	_, err = keys.NewMapping(ctx, udf.CodecRaw, nil)
	isBadArgument(t, err, "no argument")
	m, err := keys.NewMapping(ctx, udf.CodecRaw, []byte("b"))
	require.NoError(t, err)
	defer m.Close()
	for range 2 {
		outputs, err := m.Map(ctx, memstore.New(map[string]string{"a": "", "b1": "", "b2": "x", "c": ""}).Batches(udf.Span{})[0])
		require.NoError(t, err)
		require.Equal(t, [][]byte{[]byte("b1"), []byte("b2")}, outputs)
	}
}

// BenchmarkFixedSum compares the three languages over batches of the size that the scan cache returns.
func BenchmarkFixedSum(b *testing.B) {
	s, _ := fixedRecords(100_000, 100, 40)
	batches := s.Batches(udf.Span{})
	for _, language := range everyLanguage {
		b.Run(language, func(b *testing.B) {
			a, err := example(b, "fixedsum", exampleModule(b, language, "fixedsum")).NewAccumulator(ctx, udf.CodecJSON, []byte("40"))
			require.NoError(b, err)
			defer a.Close()
			b.ReportAllocs()
			for b.Loop() {
				for _, batch := range batches {
					if err := a.Add(ctx, batch); err != nil {
						b.Fatal(err)
					}
				}
			}
			b.ReportMetric(float64(b.N*len(s.Data))/b.Elapsed().Seconds(), "records/s")
		})
	}
}
