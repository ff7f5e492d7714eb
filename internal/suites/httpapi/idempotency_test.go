//go:build integration

package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// takeProcedure moves one from the key stock to a key of another range, and fails if there is no stock.
var takeProcedure = udf.Procedure("take", func(_ context.Context, tx txn.Tx, to string) (string, error) {
	stock, _, err := tx.GetForUpdate("shop", []byte("stock"))
	if err != nil || len(stock) == 0 || string(stock) == "0" {
		return "", errors.Join(err, errors.New("sold out"))
	}
	return string(stock), errors.Join(tx.Add("shop", []byte("stock"), -1), tx.Add("shop", []byte(to), 1))
}, udf.Keyspaces("shop"))

func withKey(key string) string { return "Idempotency-Key: " + key }

func (node *testNode) keyed(t testing.TB, key, request, body string, headers ...string) string {
	t.Helper()
	a := node.ask(t, node.HTTPAddr(), request, body, append(headers, withKey(key))...)
	return strings.TrimSpace(fmt.Sprint(a.code, " ", a.header.Get("ETag"), a.body))
}

func valueOf(t testing.TB, ks *client.Keyspace, key string) string {
	t.Helper()
	item, err := ks.Get(t.Context(), []byte(key))
	if !errors.Is(err, client.ErrNotFound) {
		require.NoError(t, err)
	}
	return string(item.Value)
}

// Rule B8: every kind of write returns its first response again, although the data would now give another one.
func TestB8RetriesGetTheFirstResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t, takeProcedure)
		require.NoError(t, node.db.CreateKeyspace(t.Context(), "shop", splitAt("m")))
		ks := node.db.Keyspace("shop")
		const (
			kv   = " /v1/kv/shop?key=stock"
			take = "POST /v1/call/take?keyspace=shop&home=stock"
			txn  = "POST /v1/txn"
		)
		const ifOne = `{"keyspace":"shop","if":[{"key":"stock","value":"1"}],"then":[{"op":"add","key":"a","by":1},` +
			`{"op":"put","key":"stock","value":"0"},{"op":"get","key":"stock"},{"op":"scan","prefix":"none","limit":1}],"else":[{"op":"get","key":"stock"}]}`
		const add = `{"keyspace":"shop","then":[{"op":"add","key":"stock","by":1}]}`
		for i, c := range []struct{ before, request, body, header, first, between string }{
			{"1", "PUT" + kv, "2", "", "204", "7"},
			{"1", "PUT" + kv, "2", "If-Match: *", "204", "7"},
			{"1", "PUT" + kv, "2", "If-None-Match: *", "412", ""},
			{strings.Repeat("v", 512<<10), "PUT" + kv, "2", "If-None-Match: *", "412", ""},
			{"1", "DELETE" + kv, "", "", "204", "7"},
			{"1", "POST /v1/call/counter?keyspace=shop&key=stock", "5", "", "200 6", "7"},
			{"x", "POST /v1/call/counter?keyspace=shop&key=stock", "5", "", "422", "7"},
			{"1", take, `"a"`, "", `200 "1"`, "0"},
			{"1", take, `"a"`, "", `200 "1"`, "7"},
			{"0", take, `"a"`, "", "422", "7"},
			{"1", txn, ifOne, "", `200 {"succeeded":true`, "0"},
			{"1", txn, ifOne, "", `200 {"succeeded":true`, "1"},
			{"0", txn, ifOne, "", `200 {"succeeded":false`, "1"},
			{"1", txn, add, "", "200", "not a number"},
			{"1", txn, strings.Replace(add, "]", `,{"op":"get","key":"stock"}]`, 1), "", "200", "fails before the commit"},
		} {
			key, headers := fmt.Sprint("order ", i), strings.FieldsFunc(c.header, func(rune) bool { return false })
			put(t, ks, "stock", c.before)
			first := node.keyed(t, key, c.request, c.body, headers...)
			require.True(t, strings.HasPrefix(first, c.first), "%v: %s", c, first)
			put(t, ks, "stock", c.between)
			if c.between == "" {
				node.expect(t, http.StatusNoContent, "DELETE"+kv, "")
			}
			require.Equal(t, first, node.keyed(t, `"`+key+`"`, c.request, c.body, headers...), c)
			other := node.keyed(t, key, strings.Replace(c.request, "DELETE", "PUT", 1), c.body+" ", headers...)
			require.Regexp(t, `^422 .*"idempotency_key_reused"`, other, c)
			require.Equal(t, c.between, valueOf(t, ks, "stock"), c)
		}
		require.Equal(t, "4", valueOf(t, ks, "a"))
		require.Len(t, strings.Fields(node.expect(t, http.StatusOK, "GET /v1/kv/shop?prefix=a", "")), 1, "outcomes are hidden")

		require.Contains(t, node.keyed(t, "mistake", txn, add), "400")
		put(t, ks, "stock", "1")
		require.Contains(t, node.keyed(t, "mistake", txn, add), "200", "a request that is invalid keeps nothing")

		put(t, ks, "large", strings.Repeat("v", 64<<10))
		large := `{"keyspace":"shop","then":[{"op":"add","key":"stock","by":1},{"op":"get","key":"large"}]}`
		require.Contains(t, node.keyed(t, "large", txn, large), "vvv")
		require.Contains(t, node.keyed(t, "large", txn, large), `409 {"code":"result_not_kept"`)
		require.Equal(t, "3", valueOf(t, ks, "stock"))

		for key, status := range map[string]string{strings.Repeat("k", 255): "204", strings.Repeat("k", 256): "400", strings.Repeat("9a", 24): "204"} {
			require.Contains(t, node.keyed(t, key, "PUT"+kv, "1")[:3], status, key)
		}
	})
}

// Rule B9: a write with an automatic key takes effect once, however late a copy arrives, and a read keeps nothing.
func TestB9AutomaticKeys(t *testing.T) {
	look := udf.Procedure("look", func(_ context.Context, tx txn.Tx, _ any) (string, error) {
		stock, _, err := tx.Get("shop", []byte("stock"))
		return string(stock), err
	}, udf.ReadKeyspaces("shop"))
	synctest.Test(t, func(t *testing.T) {
		node := start(t, takeProcedure, look)
		require.NoError(t, node.db.CreateKeyspace(t.Context(), "shop", splitAt("m")))
		ks, automatic := node.db.Keyspace("shop"), fmt.Sprintf("locus-until-%d-", time.Now().Add(30*time.Second).UnixMilli())
		writes := [][2]string{
			{"PUT /v1/kv/shop?key=stock", "10"},
			{"POST /v1/call/counter?keyspace=shop&key=stock", "5"},
			{"POST /v1/call/take?keyspace=shop&home=stock", `"a"`},
			{"POST /v1/txn", `{"keyspace":"shop","then":[{"op":"add","key":"stock","by":100},{"op":"add","key":"a","by":1}]}`},
		}
		const read = "POST /v1/call/look?keyspace=shop&home=stock"
		require.Equal(t, `200 ""`, node.keyed(t, automatic, read, ""))
		require.Equal(t, `200 ""`, node.keyed(t, "own", read, ""))
		for i, w := range writes {
			first := node.keyed(t, fmt.Sprint(automatic, i), w[0], w[1])
			require.Equal(t, first, node.keyed(t, fmt.Sprint(automatic, i), w[0], w[1]))
		}
		require.Equal(t, `200 "114"`, node.keyed(t, automatic, read, ""))
		time.Sleep(90 * time.Second)
		for i, w := range writes {
			refusal := node.keyed(t, fmt.Sprint(automatic, i), w[0], w[1])
			require.Contains(t, refusal, `409 {"code":"request_id_expired"`, w)
			// The deadline was a minute ago, and the clocks may differ by a second. A client that began the write 90 s
			// ago must not get a longer time, or it would repeat the write under a new key.
			require.Regexp(t, `"expired_ms":59\d{3}\b`, refusal, w)
		}
		require.Equal(t, `200 ""`, node.keyed(t, "own", read, ""))
		require.Equal(t, "114", valueOf(t, ks, "stock"))
		require.Equal(t, "2", valueOf(t, ks, "a"))
	})
}

// Rule B8: a write with If-Match: * takes several commands, and keeps its refusal like any other.
func TestB8IfMatchAnyKeepsItsRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.db.Keyspace("default")
		for _, method := range []string{"PUT", "DELETE"} {
			request := method + " /v1/kv/default?key=" + method
			first := node.keyed(t, "1", request, "", "If-Match: *")
			require.Regexp(t, "^412 ", first)
			put(t, ks, method, "later")
			require.Equal(t, first, node.keyed(t, "1", request, "", "If-Match: *"))
			require.Equal(t, "later", valueOf(t, ks, method))
		}
	})
}

// Rule B8: a transaction whose condition has failed does not commit when it is repeated after the obstacle is gone.
func TestB8TransactOnceKeepsItsRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		require.NoError(t, node.db.CreateKeyspace(t.Context(), "shop", splitAt("m")))
		ks := node.db.Keyspace("shop")
		once := func(id, request string, f func(*client.Tx) (int, error)) error {
			_, _, err := client.TransactOnce(client.WithIdempotencyKey(t.Context(), id, []byte(request)), ks.Key([]byte("home")), f)
			return err
		}
		for key, value := range map[string]string{"at home": "ann", "remote": "", "large": strings.Repeat("v", 100<<10)} {
			claim := func(tx *client.Tx) (int, error) {
				tx.Put(ks.Key([]byte(key)), []byte("bob"), client.IfAbsent())
				return 1, nil
			}
			put(t, ks, key, value)
			first := once(key, "claim", claim)
			require.ErrorAs(t, first, new(*client.ConditionError))
			node.expect(t, http.StatusNoContent, "DELETE /v1/kv/shop?key="+strings.ReplaceAll(key, " ", "+"), "")
			for _, repeated := range []func(*client.Tx) (int, error){
				claim,
				func(*client.Tx) (int, error) { return 2, nil },
				func(*client.Tx) (int, error) { return 0, errors.New("another error") },
			} {
				err := once(key, "claim", repeated)
				if key == "large" {
					require.ErrorContains(t, err, "condition failed")
					require.NotErrorIs(t, err, client.ErrResultNotKept, "that would say that it has committed")
				} else {
					require.Equal(t, first, err)
				}
			}
			require.ErrorIs(t, once(key, "another request", claim), client.ErrKeyReused)
			require.Empty(t, valueOf(t, ks, key))
			for range 2 {
				require.NoError(t, once("new "+key, "claim", claim))
			}
		}
	})
}

// Rule B8: all nodes get copies of each request at once, while leaseholders crash and the connections of callers break.
func TestB8CopiesOnAllNodesWithCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Functions(append(functions.All(), takeProcedure)...))
		require.NoError(t, c.DB.CreateKeyspace(t.Context(), "shop", splitAt("m")))
		ks, web := c.DB.Keyspace("shop"), simnet.HTTPClient(t)
		put(t, ks, "stock", "1000")
		var addresses []string
		for i, n := range c.Nodes {
			addresses = append(addresses, n.HTTPAddr())
			c.ClientLink(n).Delay(time.Millisecond)
			c.Link(n, c.Nodes[(i+1)%3]).Delay(2 * time.Millisecond)
		}
		var dropped sync.Map
		send := func(from int, key, path, body string) string {
			for i := from; ; i++ {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addresses[i%3]+path, strings.NewReader(body))
				r.Header.Set("Idempotency-Key", key)
				var text strings.Builder
				resp, err := web.Do(r)
				if err == nil {
					resp.Header = nil
					err = resp.Write(&text)
				}
				cancel()
				if err == nil && resp.StatusCode == http.StatusOK {
					return text.String()
				}
				dropped.Store(key, true)
				if !assert.Less(t, i, 100, "%v %s", err, &text) {
					return ""
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		const rounds = 6
		for round := range rounds {
			var wg sync.WaitGroup
			var answers [3][3]string
			for i, r := range [][2]string{
				{"/v1/call/counter?keyspace=shop&key=calls", "1"},
				{"/v1/call/take?keyspace=shop&home=stock", `"bought"`},
				{"/v1/txn", `{"keyspace":"shop","then":[{"op":"add","key":"a","by":1},{"op":"add","key":"z","by":1},{"op":"get","key":"z"}]}`},
			} {
				for n := range 3 {
					wg.Go(func() { answers[i][n] = send(n, fmt.Sprint(round), r[0], r[1]) })
				}
			}
			time.Sleep(time.Duration(2+4*round) * time.Millisecond)
			victim := c.Nodes[round%3]
			victim.Crash()
			c.ClientLink(c.Nodes[(round+1)%3]).Drop()
			wg.Wait()
			for _, a := range answers {
				require.Equal(t, [3]string{a[0], a[0], a[0]}, a)
			}
			require.NoError(t, victim.Restart(t.Context()))
			require.NoError(t, c.WaitHealthy(t.Context()))
			addresses[round%3] = victim.HTTPAddr()
		}
		_, lost := dropped.Load("0")
		require.True(t, lost)
		for _, key := range []string{"calls", "bought", "a", "z"} {
			require.Equal(t, fmt.Sprint(rounds), valueOf(t, ks, key), key)
		}
	})
}

func TestB8KeysBelongToUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions(), locustest.Functions(functions.All()...))
		grant := func(p client.Permission) client.Grant { return client.Grant{Permission: p, Keyspace: "default"} }
		ann, bob := c.User(t, "ann", grant(client.PermissionWrite)), c.User(t, "bob", grant(client.PermissionWrite))
		ctx, key := client.WithIdempotencyKey(t.Context(), "1"), []byte("k")
		for _, db := range []*client.DB{ann, bob, ann} {
			_, err := db.Keyspace("default").Put(ctx, key, fmt.Append(nil, db == bob), client.ExpiresAt(time.Unix(2e9, 0)))
			require.NoError(t, err)
			time.Sleep(time.Second)
		}
		require.Equal(t, "true", valueOf(t, c.DB.Keyspace("default"), "k"))
		_, err := ann.Keyspace("default").Delete(ctx, key)
		require.ErrorIs(t, err, client.ErrKeyReused)
		_, err = ann.Transact(ctx, func(*client.Tx) error { return nil })
		require.ErrorContains(t, err, "TransactOnce")

		reader := c.User(t, "reader", grant(client.PermissionRead))
		_, _, err = client.TransactOnce(ctx, reader.Keyspace("default").Key(key), func(*client.Tx) (int, error) { return 1, nil })
		require.ErrorIs(t, err, client.ErrPermission, "an outcome takes room in the keyspace")
	})
}

func TestAdministrationWithKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const keyspace, function = " /v1/keyspaces/shop", " /v1/functions/f"
		require.Equal(t, "201", node.keyed(t, "create", "PUT"+keyspace, ""))
		require.Equal(t, "201", node.keyed(t, "create", "PUT"+keyspace, ""))
		require.Contains(t, node.keyed(t, "another", "PUT"+keyspace, ""), "keyspace_exists")
		require.Equal(t, "204", node.keyed(t, "alter", "PATCH"+keyspace, `{"merge":"off"}`))
		require.Equal(t, "204", node.keyed(t, "drop", "DELETE"+keyspace, ""))
		require.Equal(t, "204", node.keyed(t, "drop", "DELETE"+keyspace, ""))
		require.Contains(t, node.keyed(t, "another", "DELETE"+keyspace, ""), "keyspace_not_found")
		node.expect(t, http.StatusCreated, "PUT"+keyspace, "")
		require.Equal(t, "204", node.keyed(t, "drop", "DELETE"+keyspace, ""))
		node.expect(t, http.StatusOK, "GET"+keyspace, "")

		code, err := os.ReadFile("../../../examples/guests/c/square.wasm")
		require.NoError(t, err)
		require.Contains(t, node.keyed(t, "one", "PUT"+function, string(code)), `"version":1`)
		require.Contains(t, node.keyed(t, "back", "POST"+function+"/rollback", ""), "no earlier version")
		require.Contains(t, node.keyed(t, "two", "PUT"+function, string(code)+"\x00\x02\x01x"), `"version":2`)
		for range 2 {
			require.Equal(t, `200 {"version":1,"before":2}`, node.keyed(t, "back", "POST"+function+"/rollback", ""))
			require.Regexp(t, `"version":1[^}]*"active":true`, node.expect(t, http.StatusOK, "GET"+function, ""))
		}
	})
}
