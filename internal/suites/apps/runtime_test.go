//go:build integration

package apps

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

const runtimeApp = `{"queues":["mail"],"tables":[
	{"name":"seats","key":["id:integer"],"indexes":[{"name":"buyer","fields":["buyer:string?"]}]},
	{"name":"notes","key":["tenant:string","id:integer"],"partition":"tenant"},
	{"name":"orders","key":["tenant:string","id:integer"],"partition":"tenant",
		"indexes":[{"name":"code","fields":["code:string"],"unique":true}]}],
	"functions":[{"name":"do"},{"name":"view"},{"name":"own","partition":"tenant"},{"name":"viewOwn","partition":"tenant"},
		{"name":"sharing","partition":"tenant","shared":["seats"]}]}`

const (
	runtimeEnqueue = `{"op":"queue.enqueue","keyspace":"","queue":"mail","payload":"hello"}`
	runtimeSeats   = `{"op":"table.count","table":":seats"}`
)

// runtimeOps returns an argument for the tenant acme.
func runtimeOps(ops ...string) string {
	return `{"tenant":"acme","ops":[` + strings.Join(ops, ",") + `]}`
}

func runtimeInsert(table, tenant string, id int) string {
	return fmt.Sprintf(`{"op":"table.insert","table":%q,"record":{"tenant":%q,"id":%d,"code":"c%[3]d"}}`, table, tenant, id)
}

func runtimeLater(function, delay string, ops ...string) string {
	return fmt.Sprintf(`{"op":"call.later","function":%q,"delay":%q,"argument":%s}`, function, delay, runtimeOps(ops...))
}

func runtimeCall(t *testing.T, db *client.DB, function string, ops ...string) string {
	t.Helper()
	result, err := call(t, db, function, runtimeOps(ops...))
	require.NoError(t, err)
	return result
}

// runtimeSplit gives the reserved partition a range of its own.
func runtimeSplit(t *testing.T, db *client.DB) {
	_, err := db.Keyspace("shop").Split(t.Context(), tuple.MustPack("a"))
	require.NoError(t, err)
}

// runtimeEntries returns the number of log entries that f causes.
func runtimeEntries(t *testing.T, c *locustest.Cluster, f func()) int {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.Dial(ctx, address) }
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	proposed := func() int {
		synctest.Wait()
		resp, err := web.Get("http://" + c.Nodes[0].HTTPAddr() + "/metrics")
		require.NoError(t, err)
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		n, _ := strconv.Atoi(string(regexp.MustCompile(`(?m)^locus_propose_entries_total (\d+)$`).FindSubmatch(text)[1]))
		return n
	}
	before := proposed()
	f()
	return proposed() - before
}

// This test is not parallel. All clusters of a process share the last seen definition of "shop:notes", and a call reads
// the reserved partition if another test has replaced that definition, or has made the process forget it.
func TestCallsRunAtHomeOrSayWhyNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		deploy(t, c.DB, "shop", runtimeApp)
		runtimeSplit(t, c.DB)
		runtimeCall(t, c.DB, "shop:own", runtimeInsert(":notes", "acme", 1)) // the first call in a partition reads the definition
		time.Sleep(time.Minute)
		entries := func(function string, ops ...string) int {
			return runtimeEntries(t, c, func() { runtimeCall(t, c.DB, function, ops...) })
		}
		requireReadsAtHome := func(view, op string) {
			written := entries(view, op)
			report, err := c.DB.FunctionStats(t.Context(), view)
			require.NoError(t, err)
			require.Empty(t, report.Functions[0].LeftHome, "%s has taken a snapshot, which writes to each range", view)
			require.Zero(t, written, "%s has stayed at home, so the entries may be those of background work", view)
		}
		requireReadsAtHome("shop:view", runtimeSeats)
		requireReadsAtHome("shop:viewOwn", `{"op":"table.list","table":":notes","equal":["acme"]}`)
		require.Equal(t, 1, entries("shop:do", runtimeInsert(":seats", "", 1), runtimeEnqueue, runtimeLater(":do", "1h")))
		require.Equal(t, 1, entries("shop:own", runtimeInsert(":notes", "acme", 2)))

		for id := range 30 { // the later ones do not try their home
			runtimeCall(t, c.DB, "shop:own", runtimeInsert(":orders", "acme", id))
		}
		report, err := c.DB.FunctionStats(t.Context(), "shop:own")
		require.NoError(t, err)
		require.EqualValues(t, 32, report.Functions[0].Calls)
		require.Equal(t, map[string]uint64{"another range or keyspace": 31}, report.Functions[0].LeftHome)
	})
}

func TestU27Confinement(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "shop", runtimeApp)
		deploy(t, c.DB, "bank", runtimeApp)
		runtimeCall(t, c.DB, "shop:do", runtimeInsert(":orders", "rival", 1))
		runtimeCall(t, c.DB, "shop:own", runtimeInsert(":orders", "acme", 2), runtimeEnqueue, runtimeLater(":own", "1h"))
		runtimeCall(t, c.DB, "shop:sharing", runtimeInsert(":seats", "", 1), runtimeLater(":own", "1h"))
		reads := []string{
			runtimeSeats,
			`{"op":"table.get","table":":orders","key":["rival",1]}`,
			`{"op":"table.get_many","table":":orders","keys":[["acme",2],["rival",1]]}`,
			`{"op":"table.get","table":":orders","index":"code","key":["absent"]}`,
			`{"op":"table.count","table":":orders","index":"code"}`,
			`{"op":"table.list","table":":orders","from":"acme"}`,
		}
		for function, ops := range map[string][]string{
			"shop:do":      {runtimeInsert("bank:seats", "", 1), strings.Replace(runtimeEnqueue, `""`, `"bank"`, 1)},
			"shop:viewOwn": reads,
			"shop:own": append(reads, runtimeInsert(":orders", "rival", 3), runtimeInsert(":seats", "", 3), runtimeLater(":do", ""),
				runtimeLater(":sharing", ""), strings.Replace(runtimeLater(":own", ""), "acme", "rival", 1)),
		} {
			for _, op := range ops {
				_, err := call(t, c.DB, function, runtimeOps(op))
				require.ErrorIs(t, err, api.ErrPermission, op)
				require.Regexp(t, `"shared"|its app`, err.Error())
			}
		}
		_, err := call(t, c.DB, "shop:own", runtimeOps(runtimeInsert(":orders", "acme", 1)))
		require.ErrorContains(t, err, "duplicate")
		require.NotContains(t, err.Error(), "rival")
	})
}

func TestU27FunctionsRunOnlyAtTheirHome(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx, argument := t.Context(), json.RawMessage(runtimeOps(runtimeInsert(":seats", "", 1)))
		deploy(t, c.DB, "shop", runtimeApp)
		deploy(t, c.DB, "bank", runtimeApp)
		f := client.NewFunc[json.RawMessage, json.RawMessage]("shop:sharing")
		foreign, rival := c.DB.Keyspace("bank").Key(tuple.MustPack("acme")), c.DB.Keyspace("shop").Key(tuple.MustPack("rival"))
		for reason, key := range map[string]client.Key{"only on the keys of its app": foreign, "follows from its argument": rival} {
			_, err := f.Call(ctx, client.Home(key), argument)
			require.ErrorContains(t, err, reason)
			_, err = f.Later(ctx, key, argument)
			require.ErrorContains(t, err, reason)
			for _, err = range client.NewFunc[json.RawMessage, json.RawMessage]("shop:viewOwn").Subscribe(ctx, client.Home(key), argument) {
				break
			}
			require.ErrorContains(t, err, reason)
		}
		_, err := c.DB.CreateTrigger(ctx, "foreign", client.Trigger{On: c.DB.Keyspace("bank").All(), Run: "shop:do"})
		require.ErrorContains(t, err, "only on the keys of its app")
		send := func(to client.Key) error {
			_, err := c.DB.Transact(ctx, func(tx *client.Tx) error { f.Send(tx, to, argument); return nil })
			return err
		}
		require.ErrorContains(t, send(foreign), "only on the keys of its app")
		require.NoError(t, send(rival))
		time.Sleep(3 * time.Second)
		require.Equal(t, "[0]", runtimeCall(t, c.DB, "shop:view", runtimeSeats))
	})
}

func TestLaterCalls(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "shop", runtimeApp)
		runtimeSplit(t, c.DB)
		after := func(d time.Duration) string {
			time.Sleep(d)
			return runtimeCall(t, c.DB, "shop:view", runtimeSeats)
		}
		chain := runtimeInsert(":seats", "", 1)
		for range 40 {
			chain = runtimeLater(":do", "", chain)
		}
		runtimeCall(t, c.DB, "shop:do", chain)
		require.Equal(t, "[1]", after(200*time.Millisecond))

		for _, unknown := range []string{":typo", ":view", "locus.do", "bank:do"} {
			_, err := call(t, c.DB, "shop:do", runtimeOps(runtimeLater(":do", "", runtimeInsert(":seats", "", 9)), runtimeLater(unknown, "")))
			require.ErrorContains(t, err, "no such procedure")
		}
		runtimeCall(t, c.DB, "shop:do", runtimeLater(":do", "30s", runtimeInsert(":seats", "", 2)), runtimeLater(":sharing", "30s"))
		_, err := c.DB.Transact(t.Context(), func(tx *client.Tx) error {
			return txn.Send(tx.Portable(), txn.Message{
				Keyspace: "shop", Key: []byte(appfmt.Reserved), Function: "shop:do", Later: true, Delay: 30 * time.Second,
				Argument: []byte(runtimeOps(runtimeInsert(":seats", "", 3))),
			})
		})
		require.NoError(t, err)
		deploy(t, c.DB, "shop", runtimeApp, "sharing=["+runtimeInsert(":seats", "", 4)+"]")
		require.NoError(t, c.Nodes[0].Restart(t.Context()))
		require.Equal(t, "[1]", after(10*time.Second))
		require.Equal(t, "[4]", after(25*time.Second))
		for task := range c.DB.Keyspace("shop").Tasks(t.Context(), false) {
			t.Errorf("a second insert would leave a task such as %+v", task)
		}
	})
}

func TestRegistrationOfApps(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		const app = `{"tables":[{"name":"t","key":["a:string"],"partition":"a"}],"functions":[{"name":"do","partition":"tenant"}]}`
		for save := range 5 {
			deploy(t, c.DB, "shop", app, "do=[]"+strconv.Itoa(save))
			runtimeCall(t, c.DB, "shop:do")
		}
		details, err := c.DB.DescribeFunction(t.Context(), "shop:do")
		require.NoError(t, err)
		require.Len(t, details.Versions, 3, "a recent call does not keep a version")
		require.Equal(t, "tenant:string", details.Versions[2].Partition)

		_, err = c.DB.RegisterApp(t.Context(), "shop", appguest.Module(strings.Replace(app, "tenant", "user", 1)), client.Inactive())
		require.ErrorContains(t, err, "a new name")
		_, err = c.DB.RegisterModule(t.Context(), appguest.Module(app))
		require.ErrorContains(t, err, "locus deploy")
		_, err = c.DB.RegisterFunction(t.Context(), "shop:do", appguest.Module(app))
		require.ErrorContains(t, err, "locus deploy")
		_, err = c.DB.RegisterApp(t.Context(), "shop-indexes", appguest.Module(app))
		require.ErrorContains(t, err, "cannot be the name")
	}, locustest.Nodes(3))
}
