package guest_test

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf/guest"
	"github.com/locuskv/locus/udf/guest/bare"
	"github.com/locuskv/locus/udf/guest/guesttest"
	"github.com/locuskv/locus/udf/internal/shape"
)

// kept is the transaction of the last call of "keep".
var kept guest.Tx

func init() {
	guest.Pure("square", func(_ context.Context, x int64) (int64, error) { return x * x, nil })
	guest.Pure("upper", func(_ context.Context, s string) (string, error) { return strings.ToUpper(s), nil }, guest.Raw())
	guest.ReadWrite("add", add)
	guest.ReadWrite("draw", func(_ context.Context, tx guest.Tx, _ struct{}) (uint64, error) { return tx.Rand().Uint64(), nil })
	guest.ReadOnly("longest", longest)
	guest.ReadOnly("keys", func(_ context.Context, r guest.Reader, _ string) (string, error) {
		return fmt.Sprintf("%s %s", r.Call().Key, r.Call().Keys), nil
	}, guest.Raw())
	guest.Map("split", func(_ context.Context, sep string, b guest.Batch, emit func(string) error) error {
		for _, v := range b.All() {
			for part := range strings.SplitSeq(string(v), sep) {
				if err := emit(part); err != nil {
					return err
				}
			}
		}
		return nil
	})
	guest.Map("split-on", func(_ context.Context, sep string, b guest.Batch, emit func(string) error) error {
		for _, v := range b.All() {
			for part := range strings.SplitSeq(string(v), sep) {
				_ = emit(part)
			}
		}
		return nil
	})
	guest.Range("initials", guest.Aggregate[any, map[string]int, map[string]int]{ // the example of the package's documentation
		Init: func(any) (map[string]int, error) { return map[string]int{}, nil },
		Add: func(_ context.Context, m map[string]int, b guest.Batch) (map[string]int, error) {
			for key := range b.All() {
				m[hex.EncodeToString(key[:1])]++
			}
			return m, nil
		},
		Merge: func(a, b map[string]int) (map[string]int, error) {
			for first, n := range b {
				a[first] += n
			}
			return a, nil
		},
		Result: func(m map[string]int) (map[string]int, error) { return m, nil },
	})
	guest.Range("texts", guest.Aggregate[any, []string, int]{
		Init: func(any) ([]string, error) { return nil, nil },
		Add: func(_ context.Context, texts []string, b guest.Batch) ([]string, error) {
			for key := range b.All() {
				texts = append(texts, string(key))
			}
			return texts, nil
		},
		Merge:  func(a, b []string) ([]string, error) { return append(a, b...), nil },
		Result: func(texts []string) (int, error) { return len(texts), nil },
	})
	guest.Range("any-texts", guest.Aggregate[any, []any, int]{
		Init: func(any) ([]any, error) { return nil, nil },
		Add: func(_ context.Context, texts []any, b guest.Batch) ([]any, error) {
			for key := range b.All() {
				texts = append(texts, string(key))
			}
			return texts, nil
		},
		Merge:  func(a, b []any) ([]any, error) { return append(a, b...), nil },
		Result: func(texts []any) (int, error) { return len(texts), nil },
	})
	guest.Range("longest-key", guest.Aggregate[any, float64, float64]{
		Init: func(any) (float64, error) { return math.Inf(-1), nil },
		Add: func(_ context.Context, most float64, b guest.Batch) (float64, error) {
			for key := range b.All() {
				most = max(most, float64(len(key)))
			}
			return most, nil
		},
		Merge:  func(a, b float64) (float64, error) { return max(a, b), nil },
		Result: func(most float64) (float64, error) { return most, nil },
	})
	guest.Range("count", guest.Aggregate[string, int, int]{
		Init: func(string) (int, error) { return 0, nil },
		Add: func(_ context.Context, n int, b guest.Batch) (int, error) {
			for _, v := range b.All() {
				if string(v) == "bad" {
					return 0, guest.Error(5, "a bad value")
				}
			}
			return n + b.Len(), nil
		},
		Merge:  func(a, b int) (int, error) { return a + b, nil },
		Result: func(n int) (int, error) { return n, nil },
	}, guest.JSON())
	guest.ReadWrite("keep", func(_ context.Context, tx guest.Tx, _ any) (bool, error) {
		kept = tx
		return true, tx.Put(tx.Call().Key, nil)
	})
}

func add(_ context.Context, tx guest.Tx, n int64) (int64, error) {
	key := tx.Call().Key
	v, _, err := tx.Get(key)
	if err != nil {
		return 0, err
	}
	old, _ := strconv.ParseInt(string(v), 10, 64)
	if err := tx.PutTTL(key, strconv.AppendInt(nil, old+n, 10), time.Hour); err != nil {
		return 0, err
	}
	if err := tx.Delete([]byte("trash")); err != nil {
		return 0, err
	}
	if n < 0 {
		return 0, guest.Error(1, "negative")
	}
	return old + n, nil
}

func longest(_ context.Context, r guest.Reader, prefix string) (best string, err error) {
	for batch, err := range r.Scan(guest.Span{Start: []byte(prefix), End: []byte(prefix + "\xff")}) {
		if err != nil {
			return "", err
		}
		for k, v := range batch.All() {
			if len(v) > len(best) {
				best = string(k)
			}
		}
	}
	return best, nil
}

func ExamplePure() {
	// In the guest, in an init function: guest.Pure("square", ...). In a test:
	h := guesttest.New(nil)
	fmt.Println(h.Call("square", "", "5"))
	// Output: 25 <nil>
}

func TestCalls(t *testing.T) {
	h := guesttest.New(map[string]string{"k": "40", "trash": "x"})
	got, err := h.Call("add", "k", "2")
	require.NoError(t, err)
	require.Equal(t, "42", got)
	require.Equal(t, time.Hour, h.TTL("k"))
	_, found := h.Get("trash")
	require.False(t, found)

	_, err = h.Call("add", "k", "-2")
	require.ErrorContains(t, err, "negative")
	v, _ := h.Get("k")
	require.Equal(t, "42", v, "a failed call writes nothing")

	got, err = h.Call("upper", "", "abc")
	require.NoError(t, err)
	require.Equal(t, "ABC", got)

	_, err = h.Call("square", "", "{")
	var refused *shape.Error
	require.ErrorAs(t, err, &refused)
	require.Equal(t, guest.CodeBadArgument, refused.Code)

	_, err = h.Call("nothing", "", "")
	require.ErrorContains(t, err, "no call function is named nothing")

	h.Info.ID = guest.CallID{1}
	one, err := h.Call("draw", "", "")
	require.NoError(t, err)
	two, _ := h.Call("draw", "", "")
	require.Equal(t, one, two)
}

func TestScan(t *testing.T) {
	h := guesttest.New(map[string]string{"a": "1", "p1": "22", "p2": "4444", "q": "999999"})
	got, err := h.Call("longest", "", `"p"`)
	require.NoError(t, err)
	require.Equal(t, `"p2"`, got)
}

// TestTexts: a text that is not UTF-8 fails the call, because JSON would replace its bytes: in arguments, in results, and
// in outputs, also if the function ignores the error of emit.
func TestTexts(t *testing.T) {
	h := guesttest.New(map[string]string{"p\xfe": "a,b\xff"})
	_, err := h.Call("longest", "", `"p"`)
	require.ErrorContains(t, err, `its text "p\xfe" is not UTF-8`)
	_, err = h.Call("longest", "", "\"p\xff\"")
	require.ErrorContains(t, err, "the JSON is not UTF-8")
	for _, name := range []string{"split", "split-on"} {
		_, err = h.Map(name, `","`)
		require.ErrorContains(t, err, `its text "b\xff" is not UTF-8`, name)
	}
}

func TestRange(t *testing.T) {
	records := make(map[string]string)
	for i := range 10 {
		records[strconv.Itoa(i)] = "v"
	}
	for _, ranges := range []int{0, 1, 3, 20} {
		got, err := guesttest.New(records).Run("count", `"x"`, ranges)
		require.NoError(t, err)
		require.Equal(t, "10", got)
	}
	_, err := guesttest.New(map[string]string{"k": "bad"}).Run("count", "", 2)
	require.ErrorContains(t, err, "a bad value")
}

// TestAccumulators: what JSON can't carry is either sent in another way, or an error.
func TestAccumulators(t *testing.T) {
	h := guesttest.New(map[string]string{"a": "", "\x80": "", "\x81": "", "\x81\x80": ""})
	got, err := h.Run("initials", "", 2)
	require.NoError(t, err)
	require.Equal(t, `{"61":1,"80":1,"81":2}`, got)
	got, err = h.Run("texts", "", 2)
	require.NoError(t, err, "accumulators are not sent as JSON")
	require.Equal(t, "4", got)
	_, err = h.Run("any-texts", "", 1)
	require.ErrorContains(t, err, `its text "\x80" is not UTF-8`)
	got, err = h.Run("longest-key", "", 9)
	require.NoError(t, err, "some ranges have no records")
	require.Equal(t, "2", got)
}

func TestRegistrationPanics(t *testing.T) {
	one := func(context.Context, int) (int, error) { return 1, nil }
	require.PanicsWithValue(t, "locus guest: two functions are named square", func() { guest.Pure("square", one) })
	require.PanicsWithValue(t, "locus guest: the function name \"\" is empty", func() { guest.Pure("", one) })
	require.PanicsWithValue(t, "locus guest: function f: codec raw can't carry int", func() { guest.Pure("f", one, guest.Raw()) })
	require.PanicsWithValue(t, "locus guest: function f: codec json can't carry chan int", func() {
		guest.Pure("f", func(context.Context, chan int) (int, error) { return 1, nil })
	})
	require.PanicsWithValue(t, "locus guest: function f is nil", func() { guest.Pure[int, int]("f", nil) })
	type acc struct{ n int }
	require.PanicsWithValue(t, "locus guest: function f: the field n of guest_test.acc would be lost between nodes: JSON carries exported fields only, "+
		"and guest_test.acc has none. Export the field, or give guest_test.acc the methods MarshalJSON and UnmarshalJSON", func() {
		guest.Range("f", guest.Aggregate[any, acc, int]{
			Init:   func(any) (acc, error) { return acc{}, nil },
			Add:    func(_ context.Context, a acc, b guest.Batch) (acc, error) { return acc{a.n + b.Len()}, nil },
			Merge:  func(a, b acc) (acc, error) { return acc{a.n + b.n}, nil },
			Result: func(a acc) (int, error) { return a.n, nil },
		})
	})
	require.Panics(t, func() { guest.Range("f", guest.Aggregate[int, int, int]{}) })
	require.Panics(t, func() { bare.Handle("f", shape.KindRange, bare.CodecRaw, nil) })
}

func TestManifestReadsBack(t *testing.T) {
	entries, err := shape.ParseManifest(string(bare.Manifest()))
	require.NoError(t, err)
	require.Equal(t, shape.Entry{Name: "square", Kind: shape.KindPure, Codec: shape.CodecJSON}, entries[0])
	require.Equal(t, shape.Entry{Name: "upper", Kind: shape.KindPure, Codec: shape.CodecRaw}, entries[1])
	require.Equal(t, shape.KindReadWrite, entries[len(entries)-1].Kind)
}

func TestCallKeys(t *testing.T) {
	h := guesttest.New(nil)
	got, err := h.CallKeys("keys", []string{"b", "a"}, "")
	require.NoError(t, err)
	require.Equal(t, "b [b a]", got)
	got, err = h.Call("keys", "c", "")
	require.NoError(t, err)
	require.Equal(t, "c []", got)
	_, err = h.CallKeys("keys", nil, "")
	require.ErrorContains(t, err, "no keys")
}

// TestBatchReadsPacked compares the guest's own reader with the codec that writes batches.
func TestBatchReadsPacked(t *testing.T) {
	b := packed.Append(nil, []byte("key"), []byte("value"), 1, 0)
	b = packed.Append(b, []byte("k"), nil, 2, 77)
	b = packed.Append(b, nil, []byte("v"), 3, 0)
	require.Equal(t, 3, bare.Batch(b).Len())
	r := packed.NewReader(b)
	for k, v := range bare.Batch(b).All() {
		require.True(t, r.Next())
		require.Equal(t, r.Key(), k)
		require.Equal(t, r.Value(), v)
	}
	require.False(t, r.Next())
}

// TestVisited: a batch knows at which record a function has left it, so that the log can name the record.
func TestVisited(t *testing.T) {
	b := packed.Append(packed.Append(nil, []byte("a"), nil, 1, 0), []byte("b"), []byte("x"), 1, 0)
	v := &bare.Visited{Batch: b}
	for range v.All() {
	}
	require.Nil(t, v.Left)
	for _, value := range v.All() {
		if len(value) > 0 {
			break
		}
	}
	require.Equal(t, "b", string(v.Left))
}

type brokenHost struct{ bare.Host }

var errBroken = errors.New("broken")

func (brokenHost) Get([]byte) ([]byte, bool, error)         { return nil, false, errBroken }
func (brokenHost) OpenScan(guest.Span) (bare.Cursor, error) { return nil, errBroken }
func (brokenHost) Put([]byte, []byte, time.Duration) error  { return errBroken }
func (brokenHost) Info() guest.Info                         { return guest.Info{} }

func TestHostErrorSticks(t *testing.T) {
	_, err := bare.Invoke("add", brokenHost{}, []byte("1"))
	require.Equal(t, errBroken, err)
	_, err = bare.Invoke("longest", brokenHost{}, []byte(`"p"`))
	require.Equal(t, errBroken, err)
}

func ExampleMap() {
	// In the guest, in an init function: guest.Map("split", ...). In a test:
	h := guesttest.New(map[string]string{"a": "1,2", "b": "3"})
	fmt.Println(h.Map("split", `","`))
	// Output: ["1" "2" "3"] <nil>
}

// TestTransactionAfterItsCall: a goroutine that a function has left can't write in the next call of the instance.
func TestTransactionAfterItsCall(t *testing.T) {
	h := guesttest.New(nil)
	_, err := h.Call("keep", "a", `null`)
	require.NoError(t, err)
	require.ErrorContains(t, kept.Put([]byte("a"), nil), "after the call had ended")
	_, _, err = kept.Get([]byte("a"))
	require.ErrorContains(t, err, "after the call had ended")
	_, err = h.Call("keep", "b", `null`)
	require.NoError(t, err, "the next call has a transaction of its own")
}
