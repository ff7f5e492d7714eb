package main

import (
	"context"
	"math/rand/v2"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/client"
)

// bench/versions leaves this file out for a version without transactions.
func init() {
	transfer = func(ctx context.Context, db *client.DB, from []byte) error {
		// As in "locus bench peers", the keys are in different halves of the keyspace.
		lower := func(key []byte) bool { return key[len(load.KeyPrefix)] < '8' }
		to := from
		for lower(to) == lower(from) {
			to = load.AppendKey(nil, rand.Uint64N(keys))
		}
		return locusload.NewTransactor(db, db.Keyspace(keyspace)).Transfer(ctx, from, to)
	}
}
