package client

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// TestARequestIDWaitsForAClock: a node that has just started does not know the cluster's clock yet. NewRequestID then
// asks again, or another node, instead of failing.
func TestARequestIDWaitsForAClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		f.young = 5
		db := f.open()
		id, err := db.NewRequestID(ctx)
		require.NoError(t, err)
		require.NoError(t, id.check())
		require.Zero(t, f.young)
	})
}

// TestRequestIDAsJSON: an id that is stored as a part of a JSON document comes back whole.
func TestRequestIDAsJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id, err := newFake(t, 1).open().NewRequestID(ctx)
		require.NoError(t, err)
		type order struct{ ID, None RequestID }
		stored, err := json.Marshal(order{ID: id})
		require.NoError(t, err)
		var loaded order
		require.NoError(t, json.Unmarshal(stored, &loaded))
		require.Equal(t, order{ID: id}, loaded)
		require.Error(t, json.Unmarshal([]byte(`{"ID":"12"}`), &loaded))
	})
}

// TestRepeatedWriteThatReachesNobody: an earlier attempt under the same id may have taken effect, so whoever is told "not done"
// would do it twice.
func TestRepeatedWriteThatReachesNobody(t *testing.T) {
	for name, repeat := range map[string]func(db *DB, ctx context.Context) (context.Context, context.CancelFunc){
		"a deadline": func(_ *DB, ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, 50*time.Millisecond)
		},
		"the timeout of the DB": func(db *DB, ctx context.Context) (context.Context, context.CancelFunc) {
			db.o.Timeout = 50 * time.Millisecond
			return ctx, func() {}
		},
		"canceled before": func(_ *DB, ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			cancel()
			return ctx, cancel
		},
		"canceled meanwhile": func(_ *DB, ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(50*time.Millisecond, cancel)
			return ctx, cancel
		},
		"a closed DB": func(db *DB, ctx context.Context) (context.Context, context.CancelFunc) {
			_ = db.Close()
			return ctx, func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, 1)
				db := f.open()
				id, err := db.NewRequestID(ctx)
				require.NoError(t, err)
				ks := db.Keyspace("default")
				_, err = ks.Put(ctx, []byte("k"), nil, WithRequestID(id))
				require.NoError(t, err)
				f.nodes[0].stop()
				again, cancel := repeat(db, ctx)
				defer cancel()
				_, err = ks.Put(again, []byte("k"), nil, WithRequestID(id))
				var unknown *AmbiguousError
				require.ErrorAs(t, err, &unknown)
			})
		})
	}
}

// Rule R3: a node of an earlier release would ignore the field with an idempotency key, so it must not know the operation.
func TestAnOlderNodeRefusesAnIdempotencyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if r.GetKeyed() == nil {
				return nil, true
			}
			return &locuspb.Response{Error: api.ToProto(&api.InvalidArgumentError{Reason: api.NoOperation})}, true
		}
		_, err := f.open().Keyspace("default").Put(WithIdempotencyKey(ctx, "k"), []byte("a"), nil)
		require.ErrorContains(t, err, "runs an earlier release, which does not support idempotency keys")
	})
}
