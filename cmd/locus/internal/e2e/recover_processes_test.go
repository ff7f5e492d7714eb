//go:build integration

package e2e

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestRecoverTwoOfThree follows the runbook. The third node dies first, so the survivor has every write that was
// acknowledged afterwards.
func TestRecoverTwoOfThree(t *testing.T) {
	t.Parallel()
	d := newDisaster(t, 3)
	d.ok("keyspace", "create", "o", "--split-at", "m")
	d.ok("put", "-k", "o", "first", "1")
	d.shows("survives   the failure of any 1 node\n", "status")
	d.shows(`"survives_failures": ?1`, "status", "-o", "json")
	locus(t, d.env, "recover", "plan", "--lost", "3").fails(t, "store 3 is not lost")
	db, err := client.Open(t.Context(), client.Options{Addrs: []string{d.env["LOCUS_ADDR"]}})
	require.NoError(t, err)
	defer db.Close()

	watched := make(chan answer, 1)
	go func() { watched <- locus(t, d.env, "watch", "-k", "o") }()
	load, stop := context.WithCancel(t.Context())
	defer stop()
	var acked atomic.Int64
	var wg sync.WaitGroup
	o := db.Keyspace("o")
	transfer := func(ctx context.Context, n int64) error {
		_, err := db.Transact(ctx, func(tx *client.Tx) error {
			tx.Put(o.Key([]byte("a")), fmt.Append(nil, n))
			tx.Put(o.Key([]byte("z")), fmt.Append(nil, n))
			return nil
		})
		return err
	}
	wg.Go(func() {
		for n := int64(1); load.Err() == nil; n++ {
			if transfer(load, n) == nil {
				acked.Store(n)
			}
		}
	})
	for _, node := range []int{3, 2} {
		goal := acked.Load() + 50
		require.Eventually(t, func() bool { return acked.Load() > goal }, 2*time.Minute, time.Millisecond)
		d.kill(node)
	}
	stop()
	wg.Wait()

	d.kill(1)
	d.start(1)
	require.Contains(t, d.ok("scan", "-k", "o", "--consistency", "eventual"), "first\t1\n")
	require.NotContains(t, d.shows("locus recover plan --lost 2,3", "status"), "decommission")
	locus(t, d.env, "recover", "plan", "--lost", "2").fails(t, "does not answer")
	locus(t, d.env, "recover", "plan", "--lost", "2,3,9").fails(t, "there is no store 9")
	plan, file := d.plan("2,3")
	require.Equal(t, `o from "m"`, plan.Ranges[3].Keys)
	locus(t, d.env, "recover", "apply", file, "--confirm", "yes").fails(t, "nothing was changed")
	for range 3 { // the survivor is killed after each of the first phases
		ctx, interrupt := context.WithCancel(t.Context())
		err := db.ApplyRecovery(ctx, plan, func(_ uint64, waits string) {
			if waits == "" {
				interrupt()
			}
		})
		interrupt()
		require.ErrorIs(t, err, context.Canceled)
		d.kill(1)
		d.start(1)
	}
	applied := locusWith(t, plan.ClusterID+"\n", d.env, "recover", "apply", file)
	require.Zero(t, applied.code, applied.err)
	require.Contains(t, applied.err, "What may be lost")
	d.ok("recover", "apply", file, "--confirm", plan.ClusterID)

	var n int64
	value := d.ok("get", "-k", "o", "a")
	_, err = fmt.Sscan(value, &n)
	require.NoError(t, err)
	require.GreaterOrEqual(t, n, acked.Load())
	require.Equal(t, value, d.ok("get", "-k", "o", "z"))
	require.NoError(t, transfer(t.Context(), -1))
	w := <-watched
	require.NotZero(t, w.code)
	require.Regexp(t, "timestamp.*locus recover.*no deletes", w.err)
	require.Regexp(t, "(?s)status --wait --survive 1.*no deletes", applied.out)

	back := spawnIn(t, nil, "", nil, d.args[1]...)
	require.NotZero(t, back.ends(t))
	require.Contains(t, back.err.String(), "was declared lost")
	d.grow(2)
	require.Contains(t, d.ok("status", "--wait", "--survive", "1"), "the failure of any 1 node")
	d.ok("keyspace", "create", "later")
	d.shows("3 live, 0 suspect, 0 dead\nsurvives   the failure of any 1 node", "status")
	d.kill(1)
	d.env = map[string]string{"LOCUS_ADDR": d.args[3][5]}
	require.Equal(t, "a\t-1\nfirst\t1\nz\t-1\n", d.ok("scan", "-k", "o"))
}
