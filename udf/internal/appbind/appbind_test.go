package appbind

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/internal/shape"
)

func entries() []shape.Entry {
	const app = `{"tables":[{"name":"orders","key":["tenant:string"],"partition":"tenant"}],"counters":["sold","seen"],
		"functions":[{"name":"free"},{"name":"confined","partition":"tenant","shared":["sold"]}]}`
	return []shape.Entry{{Name: "free", Kind: shape.KindProcedure, App: app}, {Name: "confined", Kind: shape.KindProcedure, App: app}}
}

func begin(t *testing.T, function string, home []byte) (*Run, *memstore.Txn) {
	b, err := Bind("shop", function, entries())
	require.NoError(t, err)
	tx := memstore.Keyspaces{}.Begin()
	return b.Begin(t.Context(), new(fulltx.Wrap(tx, noHooks{})), home), tx
}

func get(keyspace string, key ...any) func(*Run) error {
	return func(r *Run) error {
		_, err := r.GetMany(txn.Key{Key: []byte(appfmt.Definitions)}, txn.Key{Keyspace: keyspace, Key: tuple.MustPack(key...)})
		return err
	}
}

func TestU27AccessesOfTheGuest(t *testing.T) {
	acme := tuple.MustPack("acme")
	write := func(key ...any) func(*Run) error {
		return func(r *Run) error {
			return r.Write(txn.Write{Key: tuple.MustPack(key...), Value: []byte("1"), ByTable: true})
		}
	}
	scan := func(span txn.Span) func(*Run) error {
		return func(r *Run) (err error) {
			for _, err = range r.Scan("", span) {
			}
			return err
		}
	}
	for name, c := range map[string]struct {
		access         func(*Run) error
		free, confined bool
	}{
		"its partition":      {get("", "acme", "orders"), true, true},
		"a longer partition": {get("", "acme\x00", "orders"), true, false},
		"another keyspace":   {get("bank", "acme"), false, false},
		"global indexes":     {get("shop-indexes", "acme"), false, false},
		"a scan within":      {scan(txn.Prefix(acme)), true, true},
		"a scan to the end":  {scan(txn.Span{Start: acme}), true, false},
		"a scan beyond":      {scan(txn.Span{Start: acme, End: tuple.MustPack("b")}), true, false},
		"a shared counter":   {write(nil, 3, "sold", 7), true, true},
		"another counter":    {write(nil, 3, "seen"), true, false},
		"an unknown counter": {write(nil, 3, "soldier"), false, false},
		"a record":           {write("acme", "orders"), false, false},
		"a definition":       {write(nil, 0, "orders"), false, false},
		"a queue":            {write(nil, 2, "mail"), false, false},
		"a deploy":           {write(nil, 4), false, false},
		"a message": {func(r *Run) error {
			return r.Send(txn.Message{Keyspace: "shop", Key: tuple.MustPack(nil, 3, "sold"), Function: "locus.do"})
		}, false, false},
	} {
		for function, allowed := range map[string]bool{"free": c.free, "confined": c.confined} {
			r, _ := begin(t, function, acme)
			if allowed {
				require.NoError(t, c.access(r), "%s, %s", function, name)
			} else {
				require.ErrorAs(t, c.access(r), new(*Denied), "%s, %s", function, name)
			}
		}
	}
}

func TestU27AHomeThatIsNoPartitionReachesNone(t *testing.T) {
	for _, home := range [][]byte{nil, []byte(appfmt.Reserved), tuple.MustPack("acme")[:2]} {
		r, _ := begin(t, "confined", home)
		require.Error(t, get("", "acme", "orders")(r))
		require.Error(t, get("", nil, "seats", 1)(r))
	}
}

func TestTheEmptyKeyspaceIsTheApp(t *testing.T) {
	r, tx := begin(t, "free", nil)
	key := tuple.MustPack(nil, 3, "sold")
	require.NoError(t, r.Put("", key, []byte("1")))
	require.NoError(t, r.Add("", key, 2))
	value, _, _ := r.Get("", key)
	values, _ := r.GetMany(txn.Key{Key: key})
	for record := range r.Scan("", txn.Prefix(key)) {
		values = append(values, record.Value)
	}
	require.Equal(t, [][]byte{value, value}, values)
	require.Equal(t, "3", string(value))
	require.Contains(t, tx.Writes["shop"], string(key))
}

func TestU27FunctionsOnAKeyAreRefused(t *testing.T) {
	all := entries()
	all[1].Kind = shape.KindReadWrite
	_, err := Bind("shop", "free", all)
	require.ErrorContains(t, err, "make it a procedure")
}
