package lsm

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/stretchr/testify/require"
)

// The tree has a level with many tables, overlapping tables in level 0, and a memtable. Keys are prefixes of each other,
// and the same version of a key is in several places with different values.
func TestCursorAgreesWithBadger(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	key := func() (k []byte) {
		for range 1 + rng.IntN(5) {
			k = append(k, "\x00ab\xff"[rng.IntN(4)])
		}
		return k
	}
	o := badger.DefaultOptions(t.TempDir()).WithLogger(nil).WithCompression(options.None).WithBlockCacheSize(0).
		WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).WithValueLogFileSize(1 << 20).WithBlockSize(256).WithBaseTableSize(4 << 10)
	var db *badger.DB
	for round := range 5 {
		if db != nil {
			require.NoError(t, db.Close())
		}
		var err error
		db, err = badger.OpenManaged(o.WithCompactL0OnClose(round == 0))
		require.NoError(t, err)
		for version := range uint64(10) {
			txn := db.NewTransactionAt(math.MaxUint64, true)
			for range 60 {
				require.NoError(t, txn.Set(key(), []byte(strings.Repeat(fmt.Sprint(round), rng.IntN(60)))))
			}
			require.NoError(t, txn.Delete(key()))
			require.NoError(t, txn.CommitAt(version+1, nil))
		}
	}
	defer func() { require.NoError(t, db.Close()) }()
	tree, err := Attach(db)
	require.NoError(t, err)
	require.Len(t, tree.TableIDs(0), 3)
	require.Greater(t, len(tree.TableIDs(o.MaxLevels-1)), 3)

	type entry struct {
		key, value string
		version    uint64
		deleted    bool
	}
	var all []entry
	txn := db.NewTransactionAt(math.MaxUint64, false)
	it := txn.NewIterator(badger.IteratorOptions{AllVersions: true})
	for it.Rewind(); it.Valid(); it.Next() {
		value, err := it.Item().ValueCopy(nil)
		require.NoError(t, err)
		all = append(all, entry{string(it.Item().Key()), string(value), it.Item().Version(), it.Item().IsDeletedOrExpired()})
	}
	it.Close()
	txn.Discard()

	for range 2000 {
		k := key()
		version := rng.Uint64N(12)
		want := entry{}
		if i := slices.IndexFunc(all, func(e entry) bool { return e.key == string(k) && e.version <= version }); i >= 0 {
			want = all[i]
		}
		got, _, err := tree.Get(k, version)
		require.NoError(t, err)
		require.Equal(t, want, entry{want.key, string(got.Value), got.Version, got.Meta&MetaDeleted != 0})
	}

	for i := range 400 {
		o := CursorOptions{Reverse: i%2 == 1}
		if i >= 2 {
			o.Start, o.End = key(), key()
		}
		outside := func(key string) bool { return key < string(o.Start) || o.End != nil && key >= string(o.End) }
		want, from := slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return outside(e.key) }), o.Start
		if o.Reverse {
			slices.Reverse(want)
			from = o.End
		}
		c, got := tree.NewCursor(o), []entry{}
		c.Seek(key())
		for c.Seek(from); c.Entry != nil && !outside(string(c.Key)); c.Next() {
			got = append(got, entry{string(c.Key), string(c.Value), c.Version, c.Meta&MetaDeleted != 0})
		}
		require.NoError(t, c.Err)
		c.Close()
		require.True(t, slices.Equal(want, got), "%+v: %d entries instead of %d", o, len(got), len(want))
	}
}
