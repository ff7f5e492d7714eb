//go:build integration

package pending_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/backup/internal/pending"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// Each function appends its number to the log in its key. Those on "orders" also append it to the same key of "totals":
// "send" by a message, and "both" in its transaction.
var (
	send      = client.NewFunc[int, int]("send")
	both      = client.NewFunc[order, int]("both")
	functions = locustest.Functions(
		udf.ReadWrite("append", appendTo),
		udf.ReadWrite("send", func(ctx context.Context, tx udf.Tx, n int) (int, error) {
			_, err := appendTo(ctx, tx, n)
			return n, errors.Join(err, udf.Send(tx, "totals", tx.Call().Key, "append", n))
		}),
		udf.Procedure("both", func(_ context.Context, tx txn.Tx, o order) (int, error) {
			for _, keyspace := range []string{"orders", "totals"} {
				log, _, err := tx.Get(keyspace, []byte(o.Key))
				if err = errors.Join(err, tx.Put(keyspace, []byte(o.Key), fmt.Appendf(nil, "%s%d ", log, o.N))); err != nil {
					return 0, err
				}
			}
			return o.N, nil
		}, udf.Keyspaces("orders", "totals")),
		udf.ReadWrite("broken", func(context.Context, udf.Tx, int) (int, error) { return 0, errors.New("out of order") }),
	)
)

type order struct {
	Key string
	N   int
}

func appendTo(_ context.Context, tx udf.Tx, n int) (int, error) {
	log, _, err := tx.Get(tx.Call().Key)
	return n, errors.Join(err, tx.Put(tx.Call().Key, fmt.Appendf(nil, "%s%d ", log, n)))
}

// shop is a cluster with the keyspaces orders and totals, and a repository.
type shop struct {
	*testing.T
	*locustest.Cluster
	ctx            context.Context
	orders, totals *client.Keyspace
	repo           *backup.Repository
}

func newShop(t *testing.T, options ...locustest.Option) *shop {
	s := emptyShop(t, options...)
	require.NoError(t, s.DB.CreateKeyspace(s.ctx, "orders", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k4")}}))
	require.NoError(t, s.DB.CreateKeyspace(s.ctx, "totals", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 3}))
	s.repo = must(backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{}))
	return s
}

func emptyShop(t *testing.T, options ...locustest.Option) *shop {
	c := locustest.New(t, append(options, functions)...)
	return &shop{T: t, Cluster: c, ctx: t.Context(), orders: c.DB.Keyspace("orders"), totals: c.DB.Keyspace("totals")}
}

// logs returns the values of a keyspace by key.
func (s *shop) logs(ks *client.Keyspace) map[string]string {
	out := make(map[string]string)
	for item, err := range ks.Scan(s.ctx, ks.All()) {
		require.NoError(s, err)
		out[string(item.Key)] = string(item.Value)
	}
	return out
}

// load creates tasks and sends messages, while the clocks differ, links break and ranges split.
type load struct {
	stop func()

	mu    sync.Mutex
	begun int
	acked []string
}

func (s *shop) startLoad() *load {
	for i, n := range s.Nodes {
		n.SetClockOffset(time.Duration(i-1) * 80 * time.Millisecond)
		s.Link(n, s.Nodes[(i+1)%len(s.Nodes)]).Delay(15 * time.Millisecond)
	}
	l, stopped := new(load), make(chan struct{})
	var all sync.WaitGroup
	l.stop = sync.OnceFunc(func() { close(stopped); all.Wait() })
	s.Cleanup(l.stop)
	every := func(pause time.Duration, f func()) {
		all.Go(func() {
			for {
				select {
				case <-stopped:
					return
				case <-time.After(pause):
					f()
				}
			}
		})
	}
	for range 3 {
		every(20*time.Millisecond, func() { l.order(s) })
	}
	every(700*time.Millisecond, func() {
		s.Link(s.Nodes[0], s.Nodes[1+rand.IntN(2)]).Drop()
		_, _ = s.orders.Split(s.ctx, fmt.Appendf(nil, "k%d", rand.IntN(8))) // the split may exist
	})
	return l
}

func (l *load) order(s *shop) {
	l.mu.Lock()
	l.begun++
	n := l.begun
	l.mu.Unlock()
	key, delay := fmt.Sprint("k", rand.IntN(8)), client.Delay(rand.N(2*time.Second))
	var err error
	switch n % 4 {
	case 0:
		_, err = both.Later(s.ctx, s.orders.Home([]byte(key)), order{key + "-both", n}, delay)
	case 1:
		_, err = send.Later(s.ctx, s.orders.Key([]byte(key)), n, delay)
	default:
		_, err = send.Call(s.ctx, s.orders.Key([]byte(key)), n)
	}
	assert.NoError(s, err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = append(l.acked, fmt.Sprint(n))
}

func (l *load) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.acked)
}

// requireOnce waits for the restored work. Each order must then be in its log once at most, the acknowledged ones must
// be there, and totals must have the same logs.
func (s *shop) requireOnce(acked []string) {
	time.Sleep(4 * time.Second)
	orders, seen := s.logs(s.orders), make(map[string]bool)
	require.Equal(s, orders, s.logs(s.totals))
	for _, log := range orders {
		for n := range strings.FieldsSeq(log) {
			require.False(s, seen[n], "order %s has taken effect twice", n)
			seen[n] = true
		}
	}
	for _, n := range acked {
		require.True(s, seen[n], "order %s is lost", n)
	}
}

// restored adds up what restores have brought back.
type restored struct{ tasks, messages int64 }

func (r *restored) add(done backup.Restored, err error) error {
	for _, k := range done.Keyspaces {
		r.tasks, r.messages = r.tasks+k.Tasks, r.messages+k.Messages
	}
	return err
}

func smallJoins(t *testing.T) {
	before := *pending.JoinBytes
	*pending.JoinBytes = 2000
	t.Cleanup(func() { *pending.JoinBytes = before })
}

func TestW9BackupsUnderLoad(t *testing.T) {
	smallJoins(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, locustest.Nodes(3))
		l := s.startLoad()
		acked := make(map[string][]string)
		for i := range 4 {
			time.Sleep(500 * time.Millisecond)
			before := l.acknowledged()
			acked[must(backup.Create(s.ctx, s.DB, s.repo, backup.CreateOptions{Init: i == 0})).ID] = before
		}
		l.stop()
		require.NoError(t, s.Close())

		other := emptyShop(t)
		var sum restored
		for id, before := range acked {
			require.NoError(t, sum.add(backup.Restore(s.ctx, other.DB, s.repo, id, backup.RestoreOptions{Replace: true})))
			other.requireOnce(before)
		}
		require.Positive(t, min(sum.tasks, sum.messages), "%+v", sum)
	})
}

// The first moments come from the backup and the log. The last one follows a restore, so the log alone has its keyspaces.
func TestW9RandomMoments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, locustest.Nodes(3))
		l := s.startLoad()
		time.Sleep(time.Second)
		follow := func(init bool) {
			require.NoError(t, backup.Follow(s.ctx, s.DB, s.repo, backup.FollowOptions{Init: init, Once: true}))
		}
		follow(true)
		var last client.Timestamp
		acked := make(map[client.Timestamp][]string)
		for i := range 4 {
			time.Sleep(rand.N(700 * time.Millisecond))
			before := l.acknowledged()
			last = must(s.DB.Now(s.ctx))
			acked[last] = before
			if i%2 == 1 {
				follow(false)
			}
		}
		l.stop()
		must(backup.Restore(s.ctx, s.DB, s.repo, "", backup.RestoreOptions{At: last, Replace: true}))
		follow(false)
		acked[must(s.repo.Intervals(s.ctx))[0].To] = acked[last]
		s.requireOnce(acked[last])
		require.NoError(t, s.Close())

		other := emptyShop(t)
		var sum restored
		for at, before := range acked {
			require.NoError(t, sum.add(backup.Restore(s.ctx, other.DB, s.repo, "", backup.RestoreOptions{At: at, Replace: true})))
			other.requireOnce(before)
		}
		require.Positive(t, min(sum.tasks, sum.messages), "%+v", sum)
	})
}
