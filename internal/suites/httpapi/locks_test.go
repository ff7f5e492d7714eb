//go:build integration

package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
)

const reportLock = " /v1/locks/default/report"

func TestLocksAcrossNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Nodes(3)), t.Context()
		node, next := firstNode(t, c), 0
		ask := func(status int, request, body string, args ...any) string {
			t.Helper()
			next++
			a := node.ask(t, c.Nodes[next%3].HTTPAddr(), request, fmt.Sprintf(body, args...))
			require.Equal(t, status, a.code, "%s: %s", request, a.body)
			return a.body
		}
		const (
			acquire = "POST" + reportLock + "/acquire"
			renew   = "POST" + reportLock + "/renew"
			release = "POST" + reportLock + "/release"
		)
		require.Contains(t, ask(400, acquire, `{"ttl":"1ms"}`), "TTL")
		require.Contains(t, ask(400, release, `{"token":17}`), "token")
		ask(409, renew, `{"token":"0"}`)
		_, err := c.DB.Keyspace("default").Put(ctx, []byte("lock/door/holder"), []byte(`{"token":1}`))
		require.NoError(t, err)
		require.JSONEq(t, `{"locks":[],"truncated":false}`, ask(200, "GET /v1/locks", ""))

		m := lock.NewMutex(c.DB.Keyspace("default"), "report", lock.Options{})
		lease, err := m.Lock(ctx)
		require.NoError(t, err)
		require.Contains(t, ask(409, acquire, ""), `"locked"`)
		ask(409, acquire, `{"wait":"2s","ttl":"1h"}`)
		node.abandon(t, reportLock+"/acquire", `{"wait":"1m","ttl":"1h"}`, "")
		sent := time.Now()
		waiter := node.askLater(t, node.HTTPAddr(), acquire, `{"wait":"1m","ttl":"4s","value":"ann"}`)
		time.Sleep(9 * time.Second)
		require.Regexp(t, `"holder":{"token":"`+lease.Token().String()+`",.*"waiting":1,"waiters":\[{"expires":"[^"]*","value":"ann"}\]}`, ask(200, "GET"+reportLock, ""))
		require.NoError(t, lease.Unlock(ctx))

		var grant struct {
			Token    lock.Token
			Waited   int `json:"waited_ms"`
			ValidFor int `json:"valid_for_ms"`
		}
		require.NoError(t, json.Unmarshal([]byte((<-waiter).body), &grant))
		require.Greater(t, grant.Token, lease.Token())
		until := sent.Add(time.Duration(grant.Waited+grant.ValidFor) * time.Millisecond)
		require.Greater(t, time.Until(until), 2*time.Second)
		time.Sleep(time.Until(until))
		_, err = m.TryLock(ctx)
		require.ErrorIs(t, err, lock.ErrLocked, "the lock is held for as long as the response says")

		ask(200, renew, `{"token":"%s","ttl":"1m"}`, grant.Token)
		time.Sleep(10 * time.Second)
		require.Contains(t, ask(409, release, `{"token":"%s"}`, lease.Token()), "lock_not_held")
		ask(409, renew, `{"token":"%s"}`, lease.Token())
		_, err = c.DB.View(ctx, func(tx *client.ReadTx) error { return lock.Require(tx.Portable(), "default", "report", grant.Token) })
		require.NoError(t, err)
		require.Contains(t, ask(200, "GET /v1/locks?keyspace=default", ""), `"value":"ann"},"waiting":0}]`)
		ask(204, release, `{"token":"%s"}`, grant.Token)
		require.NotContains(t, ask(200, "GET"+reportLock, ""), "holder")

		token := stringIn(t, ask(200, acquire, `{"ttl":"1s"}`), "token")
		time.Sleep(5 * time.Second)
		require.Contains(t, ask(200, "GET /v1/locks", ""), `"holder":{"token":"`+token+`"}`, "expired")
		ask(409, renew, `{"token":%q}`, token)
	})
}

func TestLocksWithIdempotencyKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const acquire, wait = "POST" + reportLock + "/acquire", `{"wait":"5s","ttl":"1h"}`
		acquired := func(key, body string) string {
			return stringIn(t, strings.TrimPrefix(node.keyed(t, key, acquire, body), "200"), "token")
		}
		release := func(token string) {
			for range 2 {
				require.Equal(t, "204", node.keyed(t, token, "POST"+reportLock+"/release", fmt.Sprintf(`{"token":%q}`, token)))
			}
		}
		first := acquired("first", "")
		time.Sleep(10 * time.Second)
		require.Equal(t, first, acquired("first", ""))
		time.Sleep(10 * time.Second)
		require.Contains(t, node.keyed(t, "late", acquire, `{"wait":"1s"}`), "409", "the retry has renewed the lock, as its response says")

		node.abandon(t, reportLock+"/acquire", wait, "second")
		third := node.askLater(t, node.HTTPAddr(), acquire, `{"wait":"1m","ttl":"1h"}`)
		release(first)
		second := acquired("second", wait)
		time.Sleep(20 * time.Second)
		require.Equal(t, second, acquired("second", wait))
		release(second)
		token := stringIn(t, (<-third).body, "token")

		// A waiter that never returns delays the others only briefly.
		node.abandon(t, reportLock+"/acquire", wait, "gone")
		release(token)
		release(acquired("next", `{"wait":"20s"}`))
		require.Contains(t, node.keyed(t, "first", acquire, ""), "409")
		require.NotContains(t, node.expect(t, 200, "GET"+reportLock, ""), "holder", "a late copy of a request acquires nothing")

		// A cancellation removes a waiter or a holder, or overtakes its request, and leaves other contenders alone.
		cancel := func(key string) { require.Equal(t, "204", node.keyed(t, key, acquire, wait, "Locus-Cancel: true")) }
		token = acquired("holder", wait)
		node.abandon(t, reportLock+"/acquire", wait, "waiter")
		cancel("waiter")
		cancel("overtaken")
		require.Regexp(t, `"token":"`+token+`".*"waiting":0`, node.expect(t, 200, "GET"+reportLock, ""))
		cancel("holder")
		cancel("overtaken while free")
		for _, key := range []string{"holder", "waiter", "overtaken", "overtaken while free"} {
			require.Contains(t, node.keyed(t, key, acquire, wait), "409", key)
		}
		acquired("last", "")
		require.Equal(t, 400, node.ask(t, node.HTTPAddr(), acquire, wait, "Locus-Cancel: true").code, "without a key")
	})
}
