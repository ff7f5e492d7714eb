package lsm

import (
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"
)

// The test has no compactors, and marks tables as inputs in their place.
func TestInputsAreSearchedOncePerCompaction(t *testing.T) {
	o := badger.DefaultOptions(t.TempDir()).WithLogger(nil).WithNumCompactors(0).
		WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).WithValueLogFileSize(1 << 20)
	db, err := badger.Open(o)
	require.NoError(t, err)
	for range 2 {
		require.NoError(t, db.Update(func(txn *badger.Txn) error { return txn.Set([]byte("key"), nil) }))
		require.NoError(t, db.Close())
		db, err = badger.Open(o)
		require.NoError(t, err)
	}
	defer func() { require.NoError(t, db.Close()) }()
	tree, err := Attach(db)
	require.NoError(t, err)
	tables := *tree.levels[0].tables
	require.Len(t, tables, 2)
	require.False(t, tree.Has(tree.NewID()))

	for _, input := range tables {
		require.True(t, tree.Has(input.ID()))
		tree.Advise(time.Now())
		require.True(t, tree.mu.advice[input.ID()].random)

		*tree.compacting = map[uint64]struct{}{input.ID(): {}}
		require.Len(t, tree.inputTables(), 1)
		require.False(t, tree.mu.advice[input.ID()].random, "an input gets read-ahead before the next Advise")

		*tree.levels[0].tables = nil // another search would find nothing
		found := tree.inputTables()[input.ID()]
		*tree.levels[0].tables = tables
		require.Same(t, input, found)
	}
	clear(*tree.compacting)
	require.Zero(t, tree.Inputs())
}
