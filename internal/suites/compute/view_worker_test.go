//go:build integration

package compute

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// The guest's procedure and view both run their argument as an operation on the table box:seats.
var (
	doInGuest   = client.NewFunc[string, string]("do", client.Raw)
	readInGuest = client.NewFunc[string, string]("read", client.Raw)
)

// Readers have clients of their own, so that no token tells a node of the write. The leaseholder is replaced twice: by a
// transfer, and by an election while it is cut off.
func TestC19AViewOnAWorkerSeesAcknowledgedWrites(t *testing.T) {
	for _, reads := range []string{"lease", "index"} {
		t.Run(reads, func(t *testing.T) {
			withViews(t, "", readWhileTheLeaseMoves, locustest.Configure(func(_ int, o *server.Options) { o.Reads = reads }))
		})
	}
}

func readWhileTheLeaseMoves(t *testing.T, w viewWorld) {
	const readers = 24
	ctx := t.Context()
	module, err := os.ReadFile("../../../udf/wasm/testdata/tickets_c.wasm")
	require.NoError(t, err)
	for _, name := range []string{"do", "read"} {
		_, err = w.DB.RegisterFunction(ctx, name, module)
		require.NoError(t, err)
	}
	create(t, w.DB, "box:seats", `{"key":["tenant:string","seat:string"]}`)
	require.NoError(t, w.WaitHealthy(ctx))
	w.lead("box", 0)

	var acknowledged atomic.Int64
	write := func() error {
		const put = `{"op":"table.put","table":"box:seats","record":{"tenant":"a","seat":"1","n":%d}}`
		_, err := doInGuest.Call(ctx, w.DB.Keyspace("box").Home([]byte("a")), fmt.Sprintf(put, acknowledged.Load()+1))
		if err == nil {
			acknowledged.Add(1)
		}
		return err
	}
	require.NoError(t, write())

	read := func(target client.Target) error {
		least := acknowledged.Load()
		row, err := readInGuest.Call(ctx, target, `{"op":"table.get","table":"box:seats","key":["a","1"]}`)
		if err != nil {
			return err
		}
		var n int64
		if _, err := fmt.Sscanf(row, `{"tenant":"a","seat":"1","n":%d}`, &n); err != nil || n < least {
			return fmt.Errorf("the view has returned %s after write %d", row, least)
		}
		return nil
	}

	// Calls without a key arrive at any node, which forwards them.
	var targets []client.Target
	for range readers / 4 {
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: w.Addrs(), Dial: w.Dial})
		require.NoError(t, err)
		defer db.Close()
		targets = append(targets, db, db.Keyspace("box").Home([]byte("a")))
	}

	// load writes and reads for some time, while an event happens.
	load := func(duration time.Duration, event func()) {
		until := time.Now().Add(duration)
		first := acknowledged.Load()
		time.AfterFunc(duration/10, event)
		require.NoError(t, parallel.All(1+readers, func(i int) (err error) {
			for err == nil && time.Now().Before(until) {
				if i == readers {
					err = write()
				} else {
					err = read(targets[i%len(targets)])
				}
				time.Sleep(duration / 200)
			}
			return err
		}))
		require.Greater(t, acknowledged.Load(), first+10)
	}

	for _, other := range w.Nodes[1:] {
		w.Link(w.Nodes[0], other).Delay(50 * time.Millisecond)
	}
	load(2*time.Second, func() { w.lead("box", 1) })

	w.Heal()
	w.lead("box", 0)
	load(8*time.Second, func() {
		for _, other := range w.Nodes[1:] {
			w.Link(w.Nodes[0], other).Drop()
		}
	})
}
