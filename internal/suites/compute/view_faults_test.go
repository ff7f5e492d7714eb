//go:build integration

package compute

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// A call without a home may arrive at the node that is cut off, or be forwarded to it.
func TestViewsLeaveANodeThatIsCutOff(t *testing.T) {
	withViews(t, "", func(t *testing.T, w viewWorld) {
		module, err := os.ReadFile("../../../udf/wasm/testdata/tickets_c.wasm")
		require.NoError(t, err)
		_, err = w.DB.RegisterFunction(t.Context(), "read", module)
		require.NoError(t, err)
		create(t, w.DB, "box:seats", `{"key":["tenant:string","seat:string"]}`)
		count := client.NewFunc[[]byte, []byte]("read", client.Raw)
		calls := func() {
			for range 16 {
				ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
				_, err := count.Call(ctx, w.DB, []byte(`{"op":"table.count","table":"box:seats"}`))
				cancel()
				require.NoError(t, err)
			}
		}
		require.NoError(t, w.WaitHealthy(t.Context()))
		w.lead("box", 1)
		time.Sleep(3 * time.Second) // until all nodes know the leaseholder
		calls()
		w.Partition(w.Nodes[1])
		calls()
		time.Sleep(10 * time.Second) // until the node has lost its lease on the active versions
		calls()
	})
}

// The reader remembers the dropped keyspace, whose leaseholder has a clock below the write.
func TestAViewIsFreshInARecreatedKeyspace(t *testing.T) {
	withViews(t, "", func(t *testing.T, w viewWorld) {
		reader, err := client.Open(t.Context(), client.Options{Addrs: w.Addrs(), Dial: w.Dial})
		require.NoError(t, err)
		defer reader.Close()
		read := func() (item client.Item) {
			_, err := rawclient.Of(reader).View(t.Context(), rawclient.ViewOptions{Keyspaces: []string{"data"}}, func(tx *client.ReadTx) (err error) {
				item, err = tx.Get(reader.Keyspace("data").Key([]byte("a")))
				return err
			})
			require.NoError(t, err)
			return item
		}
		w.lead("data", 0)
		w.put("a", "1")
		read()
		require.NoError(t, w.DB.DropKeyspace(t.Context(), "data"))
		require.NoError(t, w.DB.CreateKeyspace(t.Context(), "data", client.KeyspaceOptions{}))
		require.NoError(t, w.WaitHealthy(t.Context()))
		w.put("a", "2")
		w.lead("data", 1)
		w.put("a", "2")
		w.Link(w.Nodes[0], w.Nodes[1]).Delay(50 * time.Millisecond)
		w.Link(w.Nodes[0], w.Nodes[2]).Delay(5 * time.Millisecond)
		w.Nodes[1].SetClockOffset(200 * time.Millisecond)
		w.put("a", "3")
		require.Equal(t, "3", string(read().Value))
	})
}

// No write follows the failure, so nothing else would make the view run again.
func TestASubscriptionOutlastsAPassingFailure(t *testing.T) {
	var runs atomic.Int32
	busy := udf.View("busy", func(context.Context, txn.Reader, any) (string, error) {
		if runs.Add(1) <= 3 {
			return "", &api.FuelError{Function: "busy", Bound: time.Second}
		}
		return "done", nil
	}, udf.Keyspaces("live"))
	withLive(t, func(t *testing.T, l live) {
		time.Sleep(5 * time.Second) // until the node's map is settled
		next, stop := iter.Pull2(client.NewFunc[any, string]("busy").Subscribe(l.ctx, l.DB, nil))
		defer stop()
		_, err, _ := next()
		require.Error(t, err)
		r, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, "done", r.Value)
		require.Zero(t, l.runsFor(func() { time.Sleep(time.Minute) }))
	}, locustest.Functions(busy))
}

func TestHTTPSubscriptionsHaveTheirOwnLimit(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		web := simnet.HTTPClient(t)
		open := func(path string) {
			resp, err := web.Get(fmt.Sprint("http://", l.Nodes[0].HTTPAddr(), path))
			require.NoError(t, err)
			t.Cleanup(func() { _ = resp.Body.Close() })
			line, _ := bufio.NewReader(resp.Body).ReadString('\n')
			require.Equal(t, http.StatusOK, resp.StatusCode, line)
		}
		for i := range 4096 { // more than the requests of all users together
			open(fmt.Sprintf(`/v1/subscribe/show?argument={"Keys":["%d"]}`, i))
		}
		require.Equal(t, 4096, l.metric("subscriptions"))
		open("/v1/watch/live")
		open("/v1/keyspaces")

		resp, err := web.Get(fmt.Sprint("http://", l.Nodes[0].HTTPAddr(), "/v1/subscribe/show"))
		require.NoError(t, err)
		defer resp.Body.Close()
		require.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)
		refusal, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Contains(t, string(refusal), "the limit of 4096 HTTP subscriptions")
	})
}

// The deadline for reading a body must not end a request that has none.
func TestASubscriptionWithoutABodyLasts(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		resp, err := simnet.HTTPClient(t).Get(fmt.Sprint("http://", l.Nodes[0].HTTPAddr(), "/v1/subscribe/show"))
		require.NoError(t, err)
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		for end := time.Now().Add(45 * time.Second); time.Now().Before(end); {
			began := time.Now()
			require.True(t, lines.Scan(), lines.Err())
			require.NotContains(t, lines.Text(), "failure")
			require.LessOrEqual(t, time.Since(began), 5*time.Second, "the clients rely on these heartbeats")
		}
	})
}

func TestAStreamHasFrequentHeartbeatsOnRequest(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		for _, path := range []string{"/v1/subscribe/show", "/v1/watch/live"} {
			req, err := http.NewRequest(http.MethodGet, "http://"+l.Nodes[0].HTTPAddr()+path, nil)
			require.NoError(t, err)
			req.Header.Set("Locus-Heartbeat", "1s")
			resp, err := simnet.HTTPClient(t).Do(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			require.Equal(t, "1s", resp.Header.Get("Locus-Heartbeat"))

			lines := bufio.NewScanner(resp.Body)
			for range 10 {
				began := time.Now()
				require.True(t, lines.Scan(), lines.Err())
				require.LessOrEqual(t, time.Since(began), time.Second, path)
			}
		}
	})
}

// A long poll that went to the silent leaseholder must not hold up the subscribers of the other nodes.
func TestASubscriptionOutlivesASilentLeaseholder(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		v := l.subscribe(l.DB, keysShown("a")).reaches("")
		ranges, err := l.ks.Ranges(l.ctx)
		require.NoError(t, err)
		for i := range 6 {
			other := l.Nodes[slices.IndexFunc(l.Nodes, func(n *locustest.Node) bool { return l.metric("subscriptions", n) == 0 })]
			require.NoError(t, l.DB.TransferRange(l.ctx, ranges[0].ID, client.StoreID(other.StoreID())))
			time.Sleep(time.Duration(5+i) * 700 * time.Millisecond)
			l.Partition(other)
			l.put("a", i)
			written := time.Now()
			v.reaches(fmt.Sprint(i))
			require.Less(t, time.Since(written), 3500*time.Millisecond, "of fake time")
			l.Heal()
			time.Sleep(20 * time.Second)
		}
	}, locustest.Nodes(3))
}
