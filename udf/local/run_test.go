package local

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

var ctx = context.Background()

func module(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile("../../examples/guests/" + path + ".wasm")
	require.NoError(t, err)
	return b
}

func records(pairs ...string) (list []Record) {
	for i := 0; i < len(pairs); i += 2 {
		list = append(list, Record{[]byte(pairs[i]), []byte(pairs[i+1])})
	}
	return list
}

func TestPure(t *testing.T) {
	report, err := Run(ctx, module(t, "c/square"), Options{Argument: []byte("5")})
	require.NoError(t, err)
	require.Equal(t, "25", string(report.Result))
	require.Equal(t, udf.KindPure, report.Kind)
	require.Equal(t, udf.CodecJSON, report.Codec)
	require.NotZero(t, report.Fuel)
	require.Empty(t, report.Writes)
}

// TestPartsWithoutRecords: a part without a record costs as much as an instance and a merge, and tells nothing.
func TestPartsWithoutRecords(t *testing.T) {
	fuel := func(parts int, records []Record) uint64 {
		report, err := Run(ctx, module(t, "c/fieldsum"), Options{Argument: []byte(`"a"`), Records: records, Parts: parts})
		require.NoError(t, err)
		return report.Fuel
	}
	require.Equal(t, fuel(1, nil), fuel(50, nil))
	two := records("a", `{"a":1}`, "b", `{"a":2}`)
	require.Equal(t, fuel(2, two), fuel(50, two))
}

func TestCallOnKeys(t *testing.T) {
	a, b := []byte("accounts/a"), []byte("accounts/b")
	o := Options{Keys: [][]byte{b, a}, Argument: []byte("3"), Records: records("accounts/a", "1", "accounts/b", "5")}
	report, err := Run(ctx, module(t, "c/transfer"), o)
	require.NoError(t, err)
	require.Equal(t, "2 4", string(report.Result))
	require.Len(t, report.Writes, 2)

	for want, o := range map[string]Options{
		"can't also be given a single key or a group": {Keys: o.Keys, Key: a},
		"more than the limit of 64":                   {Keys: make([][]byte, api.MaxCallKeys+1)},
		"the key is empty":                            {Keys: [][]byte{a, nil}},
		"key length is 5000":                          {Keys: [][]byte{a, make([]byte, 5000)}},
	} {
		_, err := Run(ctx, module(t, "c/transfer"), o)
		require.ErrorContains(t, err, want)
	}
	_, err = Run(ctx, module(t, "c/square"), Options{Keys: o.Keys})
	require.ErrorContains(t, err, "it must be called without a key")
}

func TestReadWrite(t *testing.T) {
	data := records("accounts/b", "5", "accounts/a", "1", "accounts/a", "100", "other", "x")
	o := Options{Group: []byte("accounts/"), Argument: []byte("a b 30"), Records: data}
	report, err := Run(ctx, module(t, "rust/transfer"), o)
	require.NoError(t, err)
	require.Equal(t, "70 35", string(report.Result), "the later of two records with one key counts")
	require.Equal(t, []Write{{Key: []byte("accounts/a"), Value: []byte("70")}, {Key: []byte("accounts/b"), Value: []byte("35")}}, report.Writes)
	require.Equal(t, []string{"accounts/"}, report.Capabilities.Writes.Prefixes)

	o.Argument = []byte("a b 101")
	report, err = Run(ctx, module(t, "rust/transfer"), o)
	require.Equal(t, &api.FunctionError{Function: "transfer", Code: 1, Message: "there is not enough in the account"}, err)
	require.Empty(t, report.Writes)

	// A key is a group of its own, so other keys are out of reach, as on a node.
	o = Options{Function: "transfer", Key: []byte("accounts/"), Argument: []byte("a b 30"), Records: data}
	_, err = Run(ctx, module(t, "c/transfer"), o)
	require.ErrorIs(t, err, api.ErrNotOneGroup)
	o.Key, o.Group = nil, []byte("savings/")
	_, err = Run(ctx, module(t, "c/transfer"), o)
	require.Equal(t, &api.PermissionError{Function: "transfer", Action: "read", Key: []byte("savings/a"), Prefixes: [][]byte{[]byte("accounts/")}}, err)
}

func TestRange(t *testing.T) {
	var data []Record
	sum := uint64(0)
	for i := range 5000 {
		value := make([]byte, 100)
		binary.LittleEndian.PutUint64(value[8:], uint64(i))
		sum += uint64(i)
		data = append(data, Record{fmt.Appendf(nil, "k%05d", 4999-i), value})
	}
	for _, parts := range []int{0, 1, 2, 7} {
		report, err := Run(ctx, module(t, "c/fixedsum"), Options{Argument: []byte("8"), Records: data, Parts: parts})
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf(`{"count":5000,"sum":%d}`, sum), string(report.Result))
		require.Equal(t, 5000, report.Records)
		require.Equal(t, 5000*(16+6+100), report.Bytes)
	}
	report, err := Run(ctx, module(t, "c/fixedsum"), Options{Argument: []byte("8")})
	require.NoError(t, err)
	require.Equal(t, `{"count":0,"sum":0}`, string(report.Result))
}

// TestLogFailedBatch: if a range function fails, its log says in which records.
func TestLogFailedBatch(t *testing.T) {
	long := strings.Repeat("k", 70)
	for _, c := range []struct {
		records []Record
		want    string
	}{
		{records("odd", "short"), `in the record "odd"`},
		{records("a", "12345678", "odd", "short", "z"+long, "12345678"), `in one of the 3 records from "a" to "z` + long[:63] + `"... (71 bytes)`},
	} {
		report, err := Run(ctx, module(t, "c/fixedsum"), Options{Records: c.records, Parts: 1, Argument: []byte("0")})
		require.ErrorContains(t, err, "a value ends before the field does")
		require.Equal(t, []string{c.want}, report.Logs)
	}
}

func TestMap(t *testing.T) {
	report, err := Run(ctx, module(t, "../../udf/wasm/testdata/hostile"), Options{Function: "map", Argument: []byte{}, Records: records("c", "3", "a", "1", "b", "2")})
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("c")}, report.Outputs, "emitted outputs, then returned ones")
	require.Equal(t, 3, report.Records)
	require.NotZero(t, report.Fuel)
}

func TestRunRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		module string
		o      Options
		want   string
	}{
		"no key":             {"c/transfer", Options{}, "the function is read-write: it is called on a key or on a group, and needs one of them"},
		"both":               {"c/transfer", Options{Key: []byte("a"), Group: []byte("b")}, "on a key or on a group, not on both"},
		"a key for none":     {"c/square", Options{Key: []byte("a")}, "the function is pure: it must be called without a key"},
		"a key for a range":  {"c/fixedsum", Options{Group: []byte("a")}, "the function is range: it must be called without a key"},
		"an empty key":       {"c/square", Options{Records: records("", "x")}, "locus: keys: the key is empty"},
		"a long key":         {"c/square", Options{Records: records(strings.Repeat("k", 5000), "x")}, "locus: key length is 5000, more than the limit of 4096"},
		"a long value":       {"c/square", Options{Records: records("k", strings.Repeat("v", 600_000))}, "locus: value length is 600000, more than the limit of 524288"},
		"less than one part": {"c/fixedsum", Options{Parts: -1}, "the number of parts is -1; it must be at least 1"},
		"a reserved name":    {"c/square", Options{Function: "locus.square"}, `function "locus.square": names that begin with locus. are reserved`},
		"a long key to call": {"c/transfer", Options{Function: "transfer", Key: make([]byte, 5000)}, "key length is 5000, more than the limit of 4096"},
		"a long argument":    {"c/transfer", Options{Function: "transfer", Key: []byte("k"), Argument: make([]byte, 2<<20)}, "bytes of one command is 2097477, more than the limit of 2097152"},
		"many writes":        {"../../udf/wasm/testdata/hostile", Options{Function: "writer", Key: []byte("k"), Argument: []byte("wk")}, "bytes written by one call is "},
		"a read that spins":  {"../../udf/wasm/testdata/hostile", Options{Function: "reader", Key: []byte("k"), Argument: []byte("s")}, "used up its fuel, 30000000 instructions"},
		"a bad name":         {"c/square", Options{Function: "a b"}, `the function name "a b" may hold`},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Run(ctx, module(t, c.module), c.o)
			require.ErrorContains(t, err, c.want)
		})
	}
	_, err := Run(ctx, []byte("no module"), Options{})
	require.ErrorContains(t, err, "it is not a WebAssembly module of version 1")
}

// TestScanAndWrites: a call sees its own writes. It scans only its group, in batches.
func TestScanAndWrites(t *testing.T) {
	base, err := newTable(Options{Records: records("a", "1", "g1", strings.Repeat("x", 60<<10), "g2", strings.Repeat("y", 60<<10), "g3", "3", "h", "4")})
	require.NoError(t, err)
	l := keys.Layout{Group: keys.GroupRule{Length: 1}}
	x := &tx{layout: l, records: base, writes: map[string]Write{}}
	run := func(f func(context.Context, udf.Tx) error) error {
		native := udf.ReadWrite("f", func(ctx context.Context, tx udf.Tx, _ any) (any, error) { return nil, f(ctx, tx) })
		registry, err := udf.NewRegistry(native)
		require.NoError(t, err)
		r, _ := registry.Lookup("f")
		c := &host.Call{Function: r, Store: x, Layout: l, Key: l.Encode([]byte("g")), Codec: udf.CodecJSON, Argument: []byte("null")}
		_, err = c.Run(ctx)
		return err
	}
	scan := func(tx udf.Tx, s udf.Span) (lens []int) {
		for b, err := range tx.Scan(s) {
			require.NoError(t, err)
			lens = append(lens, b.Len())
		}
		return lens
	}
	require.NoError(t, run(func(_ context.Context, tx udf.Tx) error {
		require.Equal(t, []int{2, 1}, scan(tx, udf.Span{}))
		require.Equal(t, []int{1}, scan(tx, udf.Span{Start: []byte("g3"), End: []byte("z")}))
		require.Empty(t, scan(tx, udf.Span{Start: []byte("h")}))
		require.Empty(t, scan(tx, udf.Span{Start: []byte("g3"), End: []byte("g1")}))
		require.NoError(t, tx.Delete([]byte("g1")))
		require.NoError(t, tx.Put([]byte("g0"), nil))
		require.Equal(t, []int{3}, scan(tx, udf.Span{}))
		_, found, err := tx.Get([]byte("g1"))
		require.False(t, found)
		return err
	}))
	require.Equal(t, []Write{{Key: []byte("g0"), Value: []byte{}}, {Key: []byte("g1"), Deleted: true}}, x.list())
	require.ErrorIs(t, run(func(_ context.Context, tx udf.Tx) error { return tx.Put([]byte("h"), nil) }), api.ErrNotOneGroup)
	require.ErrorIs(t, run(func(_ context.Context, tx udf.Tx) error { return tx.Delete([]byte("a")) }), api.ErrNotOneGroup)
}

// TestResultIsJSON: a result that the client library can't decode is refused with the client library's error.
func TestResultIsJSON(t *testing.T) {
	require.NoError(t, checkJSON([]byte(`{"a": 1}`)))
	require.EqualError(t, checkJSON([]byte("no")), "locus: the function's result can't be decoded: invalid character 'o' in literal null (expecting 'u')")
	require.Error(t, checkJSON(nil))
}

// TestOptionsAreCheckedFirst: options that fit no function are refused before the module is compiled, which takes
// seconds for a guest written in Go.
func TestOptionsAreCheckedFirst(t *testing.T) {
	for name, c := range map[string]struct {
		o    Options
		want string
	}{
		"a key and a group":  {Options{Key: []byte("a"), Group: []byte("a")}, "on a key or on a group, not on both"},
		"less than one part": {Options{Parts: -1}, "the number of parts is -1; it must be at least 1"},
		"a record's key":     {Options{Records: records("", "x")}, keys.ErrEmptyKey.Error()},
	} {
		_, err := Run(ctx, []byte("not a module"), c.o)
		require.ErrorContains(t, err, c.want, name)
	}
}
