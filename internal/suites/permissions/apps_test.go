//go:build integration

package permissions

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	pb "github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
)

const shopApp = `{"tables": [{"name": "seats", "key": ["id:integer"]},
	{"name": "orders", "key": ["tenant:string", "id:integer"], "partition": "tenant"}],
	"queues": ["mail", "mail2"],
	"functions": [{"name": "buy", "partition": "tenant"}, {"name": "viewOwn", "partition": "tenant"},
	{"name": "refuse", "partition": "tenant"}, {"name": "viewRefuse", "partition": "tenant"}, {"name": "crash", "partition": "tenant"},
	{"name": "wide", "partition": "tenant", "unconfined": true}, {"name": "reserve"}, {"name": "viewAll"},
	{"name": "release", "partition": "tenant", "internal": true}, {"name": "nightly", "schedule": "0 3 * * *"}]}`

func deployShop(t *testing.T, db *client.DB, app, definition string) {
	code := appguest.Module(definition, "refuse=!7sold out", "viewRefuse=!7sold out", "crash=!0"+secret)
	_, err := appclient.Deploy(t.Context(), db, app, appclient.Module{Code: code, Definition: definition}, appclient.Options{})
	require.NoError(t, err)
}

func onPartition(value any) client.Grant {
	g := client.AppGrant("execute", "shop")
	g.Prefix = tuple.MustPack(value)
	return g
}

// TestU30EveryRequestToAnApp is TestEveryRequest for the users of an app. Those that no row names may do none of it.
func TestU30EveryRequestToAnApp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		deployShop(t, c.DB, "shop", strings.Replace(shopApp, `"buy",`, `"buy", "unconfined": true,`, 1))
		deployShop(t, c.DB, "shop", shopApp)
		conn := dial(t, c, 0)
		mail := string(queuefmt.KeysInApp("mail"))
		tokens := map[string]string{}
		for user, grants := range map[string][]client.Grant{
			"team": {client.AppGrant("admin", "shop")}, "x": {client.AppGrant("execute", "sho*")},
			"rw":   {client.AppGrant("read", "shop"), client.AppGrant("write", "shop")},
			"acme": {onPartition("acme")}, "plain": execute("shop", string(tuple.MustPack("acme")), "shop:*"), "null": {onPartition(nil)},
			"reserver": {{Permission: "execute", Keyspace: api.AppMark + "shop", Function: "reserve"}},
			"mailer":   {grant("read", "shop", mail), grant("write", "shop", mail)},
			"neighbor": {client.AppGrant("admin", "shop-*"), client.AppGrant("execute", "shop-*"), client.AppGrant("admin", "default")},
		} {
			tokens[user] = c.Token(t, user, grants...)
		}
		buy, err := c.DB.DescribeFunction(t.Context(), "shop:buy")
		require.NoError(t, err)
		hash, _ := hex.DecodeString(buy.Versions[0].Hash)
		team := conn.as(tokens["team"])
		for _, row := range appRows(layoutOf(t, team, "shop"), layoutOf(t, team, "shop-indexes"), layoutOf(t, team, "default"), hash) {
			for user, token := range tokens {
				err := send(t.Context(), conn.as(token), row)
				allowed := slices.Contains(strings.Fields(row.allowed), user)
				assert.Equal(t, allowed, !errors.Is(err, api.ErrPermission), "%s %v as %s: %v", row.method, row.request, user, err)
			}
		}
	})
}

func appRows(l, indexes, outside keys.Layout, hash []byte) []row {
	const (
		tenants = "team x acme plain"
		callers = "team x"
		data    = "team rw"
	)
	key := func(elements ...any) []byte { return l.Encode(tuple.MustPack(elements...)) }
	span := func(elements ...any) *pb.Span { return api.SpanToProto(keys.PrefixSpan(key(elements...))) }
	acme, argument := key("acme"), []byte(`{"tenant":"acme"}`)
	call := func(function string, key []byte) *pb.CallRequest {
		return &pb.CallRequest{Function: function, Key: key, Argument: argument, Codec: pb.Codec_JSON}
	}
	batch := func(r *pb.Request, allowed string) row { return row{pb.Locus_Batch_FullMethodName, r, allowed} }
	atHome := func(c *pb.CallRequest) *pb.Request { return &pb.Request{Op: &pb.Request_Procedure{Procedure: c}} }
	onKey := func(f string, key []byte) *pb.Request { return &pb.Request{Op: &pb.Request_Call{Call: call(f, key)}} }
	get := func(key []byte) *pb.Request { return &pb.Request{Op: &pb.Request_Get{Get: &pb.GetRequest{Key: key}}} }
	scan := func(s *pb.Span) *pb.Request { return &pb.Request{Op: &pb.Request_Scan{Scan: &pb.ScanRequest{Span: s}}} }
	commit := func(t *pb.TransactRequest) *pb.Request { return &pb.Request{Op: &pb.Request_Transact{Transact: t}} }
	rows := []row{
		batch(atHome(call("shop:buy", acme)), tenants),
		batch(atHome(call("shop:buy", key("acme2"))), callers),
		batch(atHome(call("shop:buy", outside.Encode([]byte("k")))), nobody),
		batch(atHome(call("shop:wide", acme)), callers),
		batch(atHome(call("shop:reserve", acme)), callers+" reserver"),
		batch(atHome(call("shop:reserve", key(nil))), callers+" reserver"),
		batch(atHome(call("shop:release", acme)), "team"),
		batch(atHome(call("shop:nightly", key(nil))), "team"),
		batch(atHome(&pb.CallRequest{Function: "shop:buy", Key: acme, Version: 1}), "team"),
		batch(atHome(&pb.CallRequest{Function: "shop:buy", Key: acme, DryRun: true}), "team"),
		batch(atHome(call("shop-plain", acme)), nobody),
		batch(onKey("shop-plain", nil), nobody),
		batch(onKey("shop:viewOwn", nil), callers),
		batch(onKey("shop:viewAll", nil), callers),
		batch(onKey(queuefmt.Function, l.Encode([]byte(queuefmt.KeysInApp("mail")))), data+" mailer"),
		batch(onKey(queuefmt.Function, l.Encode([]byte(queuefmt.KeysInApp("mail2")))), data),
		batch(onKey(redis.Function, key(nil, 0)), data),
		batch(scan(span(nil, 0)), tenants+" rw null reserver mailer"),
		batch(scan(span(nil)), data),
		batch(scan(&pb.Span{Start: key(nil, 0), End: key(nil, 5)}), data),
		batch(get(key(nil, "seats", 1)), data),
		batch(get(key("acme", "orders", 1)), data),
		batch(get(indexes.Encode(tuple.MustPack("acme"))), data),
		batch(commit(&pb.TransactRequest{Mutations: []*pb.Mutation{{Key: acme}}}), data),
		batch(commit(&pb.TransactRequest{Mutations: []*pb.Mutation{{Key: l.Encode([]byte(appfmt.Deploys))}}}), "team"),

		{pb.Locus_Subscribe_FullMethodName, &pb.SubscribeRequest{Call: call("shop:viewOwn", acme)}, tenants},
		{pb.Locus_Subscribe_FullMethodName, &pb.SubscribeRequest{Call: call("shop:viewAll", acme)}, callers},
		{pb.Locus_Subscribe_FullMethodName, &pb.SubscribeRequest{Call: call("shop:viewAll", nil)}, callers},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "shop:buy", Span: span("acme")}, callers},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "shop:buy", Span: api.SpanToProto(outside.All())}, nobody},
		{pb.Locus_RegisterModule_FullMethodName, &pb.RegisterModuleRequest{App: "shop"}, "team"},
		{pb.Locus_RegisterModule_FullMethodName, &pb.RegisterModuleRequest{App: "shop-eu"}, "neighbor"},
		{pb.Locus_RegisterModule_FullMethodName, &pb.RegisterModuleRequest{App: "shop-indexes"}, nobody},
		{pb.Locus_RegisterModule_FullMethodName, &pb.RegisterModuleRequest{}, nobody},
		{pb.Locus_RegisterFunction_FullMethodName, &pb.RegisterFunctionRequest{Name: "shop:f"}, nobody},
		{pb.Locus_FetchModule_FullMethodName, &pb.FetchModuleRequest{Hash: hash}, "team"},
		{pb.Locus_ListJobs_FullMethodName, &pb.ListJobsRequest{Id: "shop:nightly/" + locustest.Admin}, "team"},
	}
	for name, allowed := range map[string]string{"shop:f": "team", "shop": nobody, "shop-f": nobody, "blog:f": nobody, ":f": nobody} {
		rows = append(rows,
			row{pb.Locus_ActivateFunction_FullMethodName, &pb.ActivateFunctionRequest{Name: name}, allowed},
			row{pb.Locus_RemoveFunction_FullMethodName, &pb.RemoveFunctionRequest{Name: name}, allowed},
			row{pb.Locus_FunctionLog_FullMethodName, &pb.FunctionLogRequest{Name: name}, allowed},
			row{pb.Locus_FunctionStats_FullMethodName, &pb.FunctionStatsRequest{Name: name}, allowed})
	}
	for name, allowed := range map[string]string{"shop:buy": callers, "shop:wide": callers, "shop:release": "team"} {
		task := &pb.TaskRequest{Action: pb.TaskRequest_LATER, Key: acme, Task: &pb.Task{Function: name, Argument: argument}}
		work := &pb.JobWork{Span: span("acme"), Function: name}
		api.SetJobOptions(work, &pb.JobOptions{Schedule: &pb.Schedule{}})
		rows = append(rows,
			batch(&pb.Request{Op: &pb.Request_Task{Task: task}}, allowed),
			batch(commit(&pb.TransactRequest{Messages: []*pb.Message{{Key: acme, Function: name, Argument: argument}}}), allowed),
			row{pb.Locus_CreateJob_FullMethodName, &pb.CreateJobRequest{Work: work}, allowed})
	}
	return rows
}

func TestATenantOfAnApp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions()), t.Context()
		team, ann := c.User(t, "team", client.AppGrant("admin", "shop")), c.User(t, "ann", onPartition("acme"))
		deployShop(t, team, "shop", shopApp)
		fn := client.NewFunc[json.RawMessage, json.RawMessage]
		shop := ann.App("shop")
		own := []byte(`{"tenant":"acme"}`)
		ops := func(list string) []byte { return []byte(`{"tenant":"acme","ops":[` + list + `]}`) }
		const put = `{"op":"table.put","table":":orders","record":{"tenant":"acme","id":1}}`

		// What the function sends needs no grant.
		_, err := fn("buy").Call(ctx, shop, ops(`{"op":"queue.enqueue","keyspace":"","queue":"mail","payload":1},
			{"op":"call.later","function":":release","delay":"1s","argument":`+string(ops(put))+`}`))
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		got, err := fn("viewOwn").Call(ctx, shop, ops(`{"op":"table.get","table":":orders","key":["acme",1]}`))
		require.NoError(t, err)
		require.Contains(t, string(got), `"id":1`)

		// The function can trust the partition in its argument.
		home := ann.Keyspace("shop").Home(tuple.MustPack("acme"))
		for _, argument := range []string{`{"tenant":"other"}`, `{"tenant":"acme","Tenant":"other"}`, `{"tenant":"other","tenant":"acme"}`} {
			for _, name := range []string{"shop:buy", "shop:viewOwn"} {
				_, err = fn(name).Call(ctx, home, []byte(argument))
				require.ErrorAs(t, err, new(*client.InvalidArgumentError), argument)
			}
		}
		_, err = fn("buy").Call(ctx, shop, ops(strings.Replace(put, "acme", "other", 1)))
		require.ErrorIs(t, err, client.ErrPermission)
		require.ErrorContains(t, err, "is confined")

		// The built-in procedure has only the user's grants, also at a home that the user may read.
		for _, op := range []string{`{"op":"table.get","table":"shop:seats","key":[1]}`, strings.Replace(put, ":orders", "shop:orders", 1)} {
			_, err = client.NewFunc[[]byte, []byte](txops.Procedure, client.Raw).Call(ctx, ann.Keyspace("shop").Home([]byte(appfmt.Definitions)), []byte("["+op+"]"))
			require.ErrorIs(t, err, client.ErrPermission)
		}

		// Only deliberate errors are shown, also as kept outcomes.
		for _, name := range []string{"refuse", "refuse", "viewRefuse"} {
			_, err = fn(name).Call(client.WithIdempotencyKey(ctx, "once"), shop, own)
			require.Equal(t, &client.FunctionError{Function: "shop:" + name, Code: 7, Message: "sold out", Data: string(own)}, err)
		}
		_, err = fn("crash").Call(ctx, shop, own)
		require.ErrorContains(t, err, "hidden")
		require.Empty(t, err.(*client.FunctionError).Data)
		_, err = fn("crash").Call(ctx, team.App("shop"), own)
		require.ErrorContains(t, err, secret)

		// A subscription ends when its view is no longer confined.
		view := &pb.SubscribeRequest{Call: &pb.CallRequest{Function: "viewOwn", Argument: own, Codec: pb.Codec_JSON}}
		requireDenied(t, rawclient.Of(ann).Subscribe(ctx, shop, view, time.Tick(time.Minute), func(m *pb.SubscribeResponse) bool {
			deployShop(t, team, "shop", strings.Replace(shopApp, `"viewOwn",`, `"viewOwn", "unconfined": true,`, 1))
			return m != nil
		}), "execute")
	})
}
