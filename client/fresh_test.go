package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// TestFreshNeedsItsRangesOnly: a fresh timestamp of one keyspace can be had while a range of another one has no
// leaseholder. Data must be readable then, for example to save it. That of a whole snapshot can't.
func TestFreshNeedsItsRangesOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		f.createKeyspace(&locuspb.Keyspace{Name: "lost"})
		f.mu.Lock()
		for _, r := range f.ranges[len(f.ranges)-2:] {
			r.leader = 0
		}
		f.mu.Unlock()
		db := f.open()
		ks := db.Keyspace("default")
		written, err := ks.Put(ctx, []byte("a"), []byte("1"))
		require.NoError(t, err)

		for _, span := range []Span{ks.All(), ks.Prefix([]byte("x")), ks.Span([]byte("b"), []byte("a"))} {
			at, err := ks.Fresh(ctx, span)
			require.NoError(t, err)
			require.Greater(t, at, written)
		}
		short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		_, err = db.Snapshot(short)
		require.Error(t, err)

		_, err = ks.Fresh(ctx, db.Keyspace("lost").All())
		require.Error(t, err, "the span of another keyspace")
		var missing *KeyspaceNotFoundError
		none := db.Keyspace("none")
		_, err = none.Fresh(ctx, none.All())
		require.ErrorAs(t, err, &missing)
	})
}
