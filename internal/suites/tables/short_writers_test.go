//go:build integration

package tables

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Each transaction moves a unique value to the next record and deletes the previous one, while ranges split. A reader must
// always find it, and never in a record before one that was acknowledged or seen. Then the table idles, and expires.
func TestAUniqueValueMoves(t *testing.T) {
	t.Run("plain", func(t *testing.T) { moveUniqueValue(t, "ranks", false) })
	t.Run("colocated", func(t *testing.T) { moveUniqueValue(t, "box:ranks", true) })
}

func moveUniqueValue(t *testing.T, name string, colocated bool) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ranks := createFromSpec(t, c.DB, name, fmt.Sprintf(`{"key":["id:integer"],"ttl":"15m","colocated":%t,
			"indexes":[{"name":"by-rank","fields":["rank:integer"],"unique":true}]}`, colocated))
		putRecord(t, c.DB, name, `{"id":0,"rank":1}`)
		for i, n := range c.Nodes {
			c.ClientLink(n).Delay(time.Duration(1+3*i) * time.Millisecond)
		}
		const moves = 100
		var known atomic.Int64
		var readers sync.WaitGroup
		for i := range 4 {
			readers.Go(func() {
				for least := int64(0); least < moves; least = known.Load() {
					var row struct{ ID int64 }
					record, err := tableclient.GetAt(ctx, c.DB, 0, ranks, "by-rank", []any{1})
					err = errors.Join(err, json.Unmarshal(record, &row))
					if !assert.NoError(t, err) || !assert.GreaterOrEqual(t, row.ID, least) {
						return
					}
					known.CompareAndSwap(least, row.ID)
					time.Sleep(time.Duration(i) * time.Millisecond)
				}
			})
		}
		for id := int64(1); id <= moves; id++ {
			check(tableclient.Runner(c.DB).Transact(ctx, func(tx txn.Tx) error {
				return errors.Join(ranks.Delete(tx, []any{id - 1}), ranks.Put(tx, must(ranks.NewRow(fmt.Appendf(nil, `{"id":%d,"rank":1}`, id)))))
			}))
			known.Store(id)
			if id%20 == 0 && !colocated {
				must(c.DB.Keyspace("ranks").Split(ctx, tuple.MustPack(id)))
			}
		}
		readers.Wait()

		time.Sleep(12 * time.Minute) // beyond the retention window
		keys := readPage(t, c.DB, ranks, byRank, undisturbed)
		require.Equal(t, "(100)", keys)
		time.Sleep(3 * time.Minute)
		keys = readPage(t, c.DB, ranks, byRank, undisturbed)
		require.Empty(t, keys)
	})
}
