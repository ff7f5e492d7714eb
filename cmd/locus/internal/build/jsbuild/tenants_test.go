//go:build integration

package jsbuild

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/wasm"
)

// tenantsApp keeps the data of each tenant in a partition, in a shared table, in a shared counter and in a queue. Its
// functions trust the partition in their argument, and nothing else.
const tenantsApp = `import * as z from "zod";
	const orders = sdk.table("orders", {
		key: ["tenant:string", "id:integer"], partition: "tenant",
		indexes: {byNote: {fields: ["note:string"], unique: true}},
	});
	const plans = sdk.table("plans", {key: ["tenant:string"]});
	const credit = sdk.counter("credit"), mail = sdk.queue("mail");
	const own = {partition: "tenant"}, shared = {...own, shared: [plans, credit]};
	const args = z.object({tenant: z.string().trim().toLowerCase().default("acme"), note: z.string().default("")});

	const write = (tx, {tenant = "acme", note}) => { plans.put(tx, {tenant, note}); credit.add(tx, 1, tenant) };
	const read = (tx, {tenant}) => [...plans.scan(tx, tenant ? {equal: [tenant]} : {})];
	export const pay = sdk.procedure({...shared, args}, write), payUnchecked = sdk.procedure(shared, write);
	export const plan = sdk.view({...shared, args}, read), planUnchecked = sdk.view(shared, read);
	export const notify = sdk.procedure({...own, args}, (tx, {tenant}) => { mail.enqueue(tx, tenant) });
	export const support = sdk.view({...own, confined: false, args}, read);

	// These do whatever their caller asks for.
	export const run = sdk.procedure(own, (tx, {op}) => tx.run(op));
	export const look = sdk.view(own, (tx, {op}) => tx.run(op));
	export const peek = sdk.view(own, (tx, {key}) => tx.keyspace("").get(key));
	export const later = sdk.procedure(shared, (tx, {name, argument}) => tx.later(name, argument));`

// TestATenantReachesNoOtherTenant gives a user with a grant on the partition "Acme" every way into an app. The data of the
// tenant "acme" must be neither read nor changed.
func TestATenantReachesNoOtherTenant(t *testing.T) {
	const secret = "s3cret"
	module, _, err := buildSource(t, tenantsApp)
	require.NoError(t, err)
	definition, err := wasm.Definition(t.Context(), module)
	require.NoError(t, err)

	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions()), t.Context()
		app := appclient.Module{Code: module, Definition: definition}
		_, err := appclient.Deploy(ctx, c.DB, "shop", app, appclient.Options{})
		require.NoError(t, err)
		tenant := func(name string) *client.DB {
			g := client.AppGrant("execute", "shop")
			g.Prefix = tuple.MustPack(name)
			return c.User(t, fmt.Sprintf("user%x", name), g)
		}
		fn := func(name string) client.Func[json.RawMessage, json.RawMessage] {
			return client.NewFunc[json.RawMessage, json.RawMessage]("shop:" + name)
		}
		call := func(db *client.DB, name, argument string) string {
			result, err := fn(name).Call(ctx, db, []byte(argument))
			require.NoError(t, err, name)
			return string(result)
		}
		// data returns all rows, index entries, counters and jobs, once the later calls have run.
		data := func() (all []string) {
			time.Sleep(2 * time.Second)
			for _, name := range []string{"shop", "shop-indexes"} {
				ks := c.DB.Keyspace(name)
				for r, err := range ks.Scan(ctx, ks.All()) {
					require.NoError(t, err)
					all = append(all, fmt.Sprintf("%q=%q", r.Key, r.Value))
				}
			}
			return all
		}

		victim, ann := tenant("acme"), tenant("Acme")
		call(victim, "pay", `{"tenant":"acme","note":"`+secret+`"}`)
		call(victim, "notify", `{"tenant":"acme"}`)
		call(victim, "run", `{"tenant":"acme","op":{"op":"table.put","table":":orders",
			"record":{"tenant":"acme","id":1,"note":"n","card":"`+secret+`"}}}`)
		require.Contains(t, call(victim, "plan", `{"tenant":"acme"}`), secret)
		require.Contains(t, call(c.DB, "support", `{"tenant":"Acme"}`), secret, "it is not confined")
		call(ann, "payUnchecked", `{"tenant":"Acme"}`)
		before := data()

		// The home is given, because the client would refuse some arguments itself.
		home := ann.Keyspace("shop").Home(tuple.MustPack("Acme"))
		refused := func(name, argument string) {
			result, err := fn(name).Call(ctx, home, []byte(argument))
			assert.Error(t, err, "%s %s", name, argument)
			assert.NotContains(t, fmt.Sprintf("%s %#v", result, err), secret)
		}
		unreadable := func(view, argument string) {
			refused(view, argument)
			for _, target := range []client.Target{home, ann} {
				for r, err := range fn(view).Subscribe(ctx, target, []byte(argument)) {
					assert.Error(t, err, "%s %s", view, argument)
					assert.NotContains(t, fmt.Sprintf("%s %#v", r.Value, err), secret)
					break
				}
			}
		}

		// A validator changes the partition.
		_, err = fn("pay").Call(ctx, ann, []byte(`{"tenant":"Acme"}`))
		assert.ErrorContains(t, err, `(400): invalid argument: tenant: the validator has changed the partition`)
		refused("notify", `{"tenant":"Acme"}`)
		refused("notify", `{"Tenant":"Acme"}`)
		unreadable("plan", `{"tenant":"Acme"}`)
		unreadable("support", `{"tenant":"Acme"}`)

		// The argument names another partition, or parsers could disagree about it.
		for _, argument := range []string{
			`{"tenant":"acme"}`, `{"Tenant":"Acme"}`, `{"tenant":"Acme","tenant":"acme"}`,
			`{"Tenant":"Acme","tenant":"acme"}`, `{"tenant":"Acme","\u0074enant":"acme"}`,
			`{"tenant":["Acme"]}`, `{"tenant":null}`, `{}`, `null`,
		} {
			refused("payUnchecked", argument)
			unreadable("planUnchecked", argument)
			_, err = fn("payUnchecked").Later(ctx, home, []byte(argument))
			assert.ErrorIs(t, err, client.ErrPermission)
		}

		// A function passes on the operations or the keys of its caller.
		for _, op := range []string{
			`"op":"table.get","table":":orders","key":["acme",1]`,
			`"op":"table.get","table":":orders","index":"byNote","key":["n"]`,
			`"op":"table.list","table":":orders"`,
			`"op":"table.get","table":":plans","key":["acme"]`,
		} {
			refused("run", `{"tenant":"Acme","op":{`+op+`}}`)
			unreadable("look", `{"tenant":"Acme","op":{`+op+`}}`)
		}
		for _, op := range []string{
			`"op":"table.put","table":":orders","record":{"tenant":"acme","id":1}`,
			`"op":"table.insert","table":":orders","record":{"tenant":"Acme","id":1,"note":"n"}`,
			`"op":"table.delete","table":":orders","key":["acme",1]`,
			`"op":"table.delete","table":":plans","key":["acme"]`,
		} {
			refused("run", `{"tenant":"Acme","op":{`+op+`}}`)
		}
		for _, key := range []string{`["acme","orders",1]`, `[null,"plans","acme"]`, `[null,3,"credit","acme"]`} {
			unreadable("peek", `{"tenant":"Acme","key":`+key+`}`)
		}

		// A later call is refused when it is made, or fails when it runs.
		refused("later", `{"tenant":"Acme","name":"payUnchecked","argument":{"tenant":"acme"}}`)
		refused("run", `{"tenant":"Acme","op":{"op":"call.later","function":":payUnchecked","argument":{"tenant":"Acme"}}}`)
		call(ann, "later", `{"tenant":"Acme","name":"pay","argument":{"tenant":"Acme"}}`)
		call(ann, "later", `{"tenant":"Acme","name":"payUnchecked","argument":{"Tenant":"Acme"}}`)

		// The user has no grant on the records themselves.
		for _, key := range [][]byte{
			tuple.MustPack("acme", "orders", 1), tuple.MustPack(nil, "plans", "acme"), []byte(appfmt.Queues),
		} {
			_, err = ann.Keyspace("shop").Get(ctx, key)
			assert.ErrorIs(t, err, client.ErrPermission)
		}

		assert.Equal(t, before, data())
		log, err := c.DB.FunctionLog(ctx, "shop:pay", nil)
		require.NoError(t, err)
		assert.Greater(t, len(log.Calls), 1, "the later call has run")
	})
}
