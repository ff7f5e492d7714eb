package client

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// TestAnEmptyValueIsNotNil: the result of a read can be passed to CompareAndSwap. If an empty value were read as nil,
// which stands for a missing key, a loop of reads and swaps would never end, or would write a record that was deleted
// meanwhile.
func TestAnEmptyValueIsNotNil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		key := []byte("k")
		for _, empty := range [][]byte{nil, {}} {
			_, err := ks.Put(ctx, key, empty)
			require.NoError(t, err)

			item, err := ks.Get(ctx, key)
			require.NoError(t, err)
			require.Equal(t, []byte{}, item.Value)
			for scanned, err := range ks.Scan(ctx, ks.All()) {
				require.NoError(t, err)
				require.Equal(t, item, scanned)
			}
			_, err = ks.CompareAndSwap(ctx, key, []byte("other"), nil)
			var failed *ConditionError
			require.ErrorAs(t, err, &failed)
			require.Equal(t, item, failed.Current)

			_, err = ks.CompareAndSwap(ctx, key, item.Value, item.Value)
			require.NoError(t, err)
			_, err = ks.CompareAndSwap(ctx, key, failed.Current.Value, nil)
			require.NoError(t, err)
			_, err = ks.CompareAndSwap(ctx, key, item.Value, []byte("back again"))
			require.ErrorAs(t, err, &failed)
			require.False(t, failed.Exists, "a deleted record came back")
			require.Nil(t, failed.Current.Value)
		}
	})
}

// TestEmptyResultsAreNotNil: the same holds for the results of functions, and for the writes of a dry run.
func TestEmptyResultsAreNotNil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		db := f.open()
		out, err := NewFunc[[]byte, []byte]("echo", Raw).Call(ctx, db, nil)
		require.NoError(t, err)
		require.Equal(t, []byte{}, out)

		ks := db.Keyspace("default")
		_, err = ks.Get(ctx, []byte("k"))
		require.ErrorIs(t, err, ErrNotFound)
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			return &locuspb.Response{Result: &locuspb.Response_Call{Call: &locuspb.CallResponse{
				Result: []byte("1"), Writes: []*locuspb.Mutation{{Key: r.GetCall().Key}, {Key: r.GetCall().Key, Delete: true}},
			}}}, true
		}
		r, err := NewFunc[int, int]("add").Do(ctx, ks.Key([]byte("k")), 1, DryRun())
		require.NoError(t, err)
		require.Equal(t, []Write{{Key: []byte("k"), Value: []byte{}}, {Key: []byte("k"), Delete: true}}, r.Writes)
	})
}

// TestConditionsSayWhatFailed: the error names the key, the condition and the current record, and cuts long values.
func TestConditionsSayWhatFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.createKeyspace(&locuspb.Keyspace{Name: "grouped", Group: &locuspb.GroupRule{Length: 1}})
		ks := f.open().Keyspace("grouped")
		at, err := ks.Put(ctx, []byte("a1"), []byte("one"))
		require.NoError(t, err)
		long := make([]byte, 300_000)
		longAt, err := ks.Put(ctx, []byte("a2"), long)
		require.NoError(t, err)

		for _, tc := range []struct {
			key       string
			condition WriteOption
			want      Condition
			text      string
		}{
			{"a1", IfAbsent(), Condition{Absent: true}, `the key "a1" has the value "one", written at ` + at.String() + `; it must not exist`},
			{"a1", IfValue([]byte("two")), Condition{Value: []byte("two")}, `the key "a1" has the value "one", written at ` + at.String() + `; its value must be "two"`},
			{"a1", IfValue(nil), Condition{Value: []byte{}}, `its value must be ""`},
			{"a1", IfTimestamp(longAt), Condition{Timestamp: longAt}, `it must have been written at ` + longAt.String()},
			{"a3", IfValue([]byte("one")), Condition{Value: []byte("one")}, `the key "a3" does not exist; its value must be "one"`},
			{"a2", IfValue(long[1:]), Condition{Value: long[1:]}, `(300000 bytes), written at`},
		} {
			var b Batch // the others hold
			b.Require([]byte("a1"), IfTimestamp(at))
			b.Require([]byte("a2"), IfValue(long))
			b.Require([]byte("a4"), IfAbsent())
			b.Require([]byte(tc.key), tc.condition)
			b.Put([]byte("a5"), nil)
			_, inBatch := ks.Apply(ctx, ks.Group([]byte("a")), &b)
			_, alone := ks.Put(ctx, []byte(tc.key), nil, tc.condition)
			for _, err := range []error{inBatch, alone} {
				var failed *ConditionError
				require.ErrorAs(t, err, &failed)
				require.Equal(t, tc.key, string(failed.Key))
				require.Equal(t, tc.want, failed.Want)
				require.ErrorContains(t, err, tc.text)
				require.Less(t, len(err.Error()), 1000)
			}
		}
	})
}

func TestOptionsThatMakeNoSense(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		db := f.open()
		ks := db.Keyspace("default")
		k := []byte("k")
		id, err := db.NewRequestID(ctx)
		require.NoError(t, err)
		_, err = ks.Get(ctx, k)
		require.ErrorIs(t, err, ErrNotFound)
		before := db.Stats().Requests

		put := func(opts ...WriteOption) error { _, err := ks.Put(ctx, k, nil, opts...); return err }
		apply := func(change func(b *Batch), opts ...WriteOption) error {
			var b Batch
			b.Put(k, nil)
			change(&b)
			_, err := ks.Apply(ctx, ks.Group(k), &b, opts...)
			return err
		}
		nothing := func(*Batch) {}
		call := func(target Target, opts ...CallOption) error {
			_, err := NewFunc[int, int]("add").Call(ctx, target, 1, opts...)
			return err
		}
		for text, err := range map[string]error{
			"a write accepts one condition, not 2":                    put(IfAbsent(), IfValue(nil)),
			"a write accepts one condition, not 3":                    apply(func(b *Batch) { b.Delete(k, IfValue(nil), IfValue(nil), IfAbsent()) }),
			"the request id is empty":                                 put(WithRequestID(RequestID{})),
			"is empty: create one with DB.NewRequestID":               call(ks.Key(k), WithRequestID(RequestID{})),
			"create one with DB.NewRequestID":                         apply(nothing, WithRequestID(RequestID{})),
			"apply to a single write":                                 apply(nothing, IfAbsent()),
			"a time to live and a condition apply to a single write":  apply(nothing, TTL(1e9)),
			"a request id applies to a whole batch":                   apply(func(b *Batch) { b.Put(k, nil, WithRequestID(id)) }),
			`the option passed to Require for key "k"`:                apply(func(b *Batch) { b.Require(k, TTL(1e9)) }),
			"is not a condition":                                      apply(func(b *Batch) { b.Require(k, nil) }),
			"the call has no target: pass":                            call(nil),
			"the call has no target":                                  call((*Key)(nil)),
			"zero value: make it":                                     call((*DB)(nil)),
			"a time to live must be at least a millisecond, not -1ns": put(TTL(-1)),
		} {
			var invalid *InvalidArgumentError
			require.ErrorAs(t, err, &invalid, text)
			require.ErrorContains(t, err, text)
		}
		require.Equal(t, before, db.Stats().Requests, "something was sent")

		require.NoError(t, put(TTL(0)))
		item, err := ks.Get(ctx, k)
		require.NoError(t, err)
		require.Zero(t, item.Expires)
	})
}

// TestBadKeyspaceNames: the error for an invalid name says what is wrong with it, and is also a
// *KeyspaceNotFoundError.
func TestBadKeyspaceNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFake(t, 1).open()
		for name, text := range map[string]string{
			"": "a keyspace needs a name", "my table": `keyspace name "my table" has a character other than`, "\xff": `name "\xff" has`,
			string(make([]byte, 65)): "length of a keyspace's name is 65, more than the limit of 64",
		} {
			_, read := db.Keyspace(name).Get(ctx, []byte("k"))
			for _, err := range []error{read, db.DropKeyspace(ctx, name)} {
				var missing *KeyspaceNotFoundError
				require.ErrorAs(t, err, &missing)
				require.Equal(t, name, missing.Name)
				require.ErrorContains(t, err, text)
				require.Contains(t, []api.Code{api.CodeInvalidArgument, api.CodeLimit}, api.CodeOf(err))
			}
			require.ErrorContains(t, db.CreateKeyspace(ctx, name, KeyspaceOptions{}), text)
		}
	})
}
