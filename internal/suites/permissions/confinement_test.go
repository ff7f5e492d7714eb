//go:build integration

package permissions

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// tenantFunctions take the tenant, or a chain of tenants, from their argument, whatever key they are called on.
func tenantFunctions() []udf.Function {
	balance := func(tx txn.Reader, tenant string) (string, error) {
		v, _, err := tx.Get("bank", []byte(tenant+"/balance"))
		return string(v), err
	}
	inProcedure := func(_ context.Context, tx txn.Tx, tenant string) (string, error) { return balance(tx, tenant) }
	bank := udf.Keyspaces("bank")
	return []udf.Function{
		udf.Procedure("in-loop", inProcedure, bank),
		udf.Inline(udf.Procedure("at-home", inProcedure, bank)),
		udf.View("view", func(_ context.Context, tx txn.Reader, tenant string) (string, error) { return balance(tx, tenant) }, bank),
		udf.Procedure("steal", func(_ context.Context, tx txn.Tx, tenant string) (string, error) {
			v, err := balance(tx, tenant)
			if err != nil {
				return "", err
			}
			return "", tx.Put("bank", []byte("acme/loot"), []byte(v))
		}, bank),
		udf.Inline(udf.Procedure("forward", func(_ context.Context, tx txn.Tx, tenant string) (string, error) {
			return "", txn.Send(tx, txn.Message{Keyspace: "bank", Key: []byte("acme/"), Function: "steal", Argument: fmt.Appendf(nil, "%q", tenant)})
		}, bank)),
		udf.ReadWrite("relay", func(_ context.Context, tx udf.Tx, tenants []string) (string, error) {
			if len(tenants) == 0 {
				return "", tx.Put(tx.Call().Key, []byte("visited"))
			}
			return "", udf.Send(tx, "bank", []byte(tenants[0]+"/mark"), "relay", tenants[1:])
		}),
	}
}

func newBank(t *testing.T) (*locustest.Cluster, *client.Keyspace) {
	c := locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(tenantFunctions()...))
	require.NoError(t, c.DB.CreateKeyspace(t.Context(), "bank", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}}))
	bank := c.DB.Keyspace("bank")
	for key, value := range map[string]string{"acme/balance": "10", "globex/balance": secret} {
		_, err := bank.Put(t.Context(), []byte(key), []byte(value))
		require.NoError(t, err)
	}
	return c, bank
}

// valueAfterAWhile returns the value of a key once the work in the background is done; "" if there is none.
func valueAfterAWhile(t *testing.T, ks *client.Keyspace, key string) string {
	time.Sleep(5 * time.Second)
	item, err := ks.Get(t.Context(), []byte(key))
	if err != nil {
		require.ErrorIs(t, err, client.ErrNotFound)
	}
	return string(item.Value)
}

func TestU33AGrantOnAPrefixConfinesACall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBank(t)
		for _, name := range []string{"in-loop", "at-home", "view"} {
			call := func(db *client.DB, tenant string) (string, error) {
				return client.NewFunc[string, string](name).Call(t.Context(), db.Keyspace("bank").Home([]byte("acme/")), tenant)
			}
			onPrefix := execute("bank", "acme/", name)[0]
			unconfined := onPrefix
			unconfined.Unconfined = true

			user := unique("bob")
			bob := c.User(t, user, onPrefix)
			got, err := call(bob, "acme")
			require.NoError(t, err, name)
			require.Equal(t, "10", got)
			_, err = call(bob, "globex")
			require.ErrorContains(t, err, unconfined.Command(user), name)
			require.NotContains(t, err.Error(), "globex", "the function may have read the key from a record")

			fixed := client.Grant{Permission: client.PermissionExecute, Function: name, Keyspace: "bank", Argument: []byte(`"public"`)}
			_, err = call(c.User(t, unique("bob"), onPrefix, fixed), "globex")
			require.ErrorIs(t, err, client.ErrPermission, name)

			for _, grants := range [][]client.Grant{
				{unconfined},
				execute("bank", "", name),
				append(execute("bank", "globex/", name), onPrefix),
				{onPrefix, grant("read", "bank", "globex/")},
			} {
				got, err := call(c.User(t, unique("ann"), grants...), "globex")
				require.NoError(t, err, grants)
				require.Equal(t, secret, got)
			}
		}
	})
}

func TestU33WhatAConfinedUserStartsIsConfined(t *testing.T) {
	t.Parallel()
	steal := client.NewFunc[string, string]("steal")
	for name, start := range map[string]func(ctx context.Context, db *client.DB, ks *client.Keyspace, tenant string) error{
		"task": func(ctx context.Context, _ *client.DB, ks *client.Keyspace, tenant string) error {
			_, err := steal.Later(ctx, ks.Key([]byte("acme/")), tenant)
			return err
		},
		"message": func(ctx context.Context, db *client.DB, ks *client.Keyspace, tenant string) error {
			_, err := db.Transact(ctx, func(tx *client.Tx) error {
				steal.Send(tx, ks.Key([]byte("acme/")), tenant)
				return nil
			})
			return err
		},
		"message of a procedure": func(ctx context.Context, _ *client.DB, ks *client.Keyspace, tenant string) error {
			_, err := client.NewFunc[string, string]("forward").Call(ctx, ks.Home([]byte("acme/")), tenant)
			return err
		},
		"job": func(ctx context.Context, _ *client.DB, ks *client.Keyspace, tenant string) error {
			_, err := steal.Apply(ctx, ks.Prefix([]byte("acme/b")), tenant)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, bank := newBank(t)
				bob := c.User(t, "bob", append(execute("bank", "acme/", "steal", "forward"), grant("read", "bank", "acme/"))...)
				require.NoError(t, start(t.Context(), bob, bob.Keyspace("bank"), "globex"))
				require.Empty(t, valueAfterAWhile(t, bank, "acme/loot"))
				require.NoError(t, start(t.Context(), bob, bob.Keyspace("bank"), "acme"))
				require.Equal(t, "10", valueAfterAWhile(t, bank, "acme/loot"))
			})
		})
	}
}

func TestU33MessagesOfAFunctionStayWithinThePrefix(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, bank := newBank(t)
		key := c.User(t, "bob", execute("bank", "acme/", "relay")...).Keyspace("bank").Key([]byte("acme/"))
		relay := client.NewFunc[[]string, string]("relay")
		_, err := relay.Call(t.Context(), key, []string{"globex"})
		require.ErrorContains(t, err, "--unconfined")
		_, err = relay.Call(t.Context(), key, []string{"acme", "globex"})
		require.NoError(t, err)
		_, err = relay.Later(t.Context(), key, []string{"globex"})
		require.NoError(t, err)
		require.Empty(t, valueAfterAWhile(t, bank, "globex/mark"))

		_, err = relay.Call(t.Context(), key, []string{"acme", "acme"})
		require.NoError(t, err)
		require.Equal(t, "visited", valueAfterAWhile(t, bank, "acme/mark"))
	})
}

func TestU33ATaskNeedsItsGrantWhenItRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, bank := newBank(t)
		ctx, grants := t.Context(), execute("bank", "", "steal", "relay")
		key := c.User(t, "bob", grants...).Keyspace("bank").Key([]byte("acme/"))
		_, err := client.NewFunc[string, string]("steal").Later(ctx, key, "globex", client.Delay(time.Second))
		require.NoError(t, err)
		_, err = client.NewFunc[[]string, string]("relay").Later(ctx, key, []string{"globex"}, client.Delay(time.Second))
		require.NoError(t, err)
		for _, g := range grants {
			_, err = c.DB.Auth().Revoke(ctx, "bob", g)
			require.NoError(t, err)
		}
		require.Empty(t, valueAfterAWhile(t, bank, "acme/loot"))
		require.Empty(t, valueAfterAWhile(t, bank, "globex/mark"))

		_, err = c.DB.Auth().Grant(ctx, "bob", grants...)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Equal(t, secret, valueAfterAWhile(t, bank, "acme/loot"), "the task was kept")
		require.Equal(t, "visited", valueAfterAWhile(t, bank, "globex/mark"))
	})
}

func TestU34EveryKindOfJobPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := ownersCluster(t), t.Context()
		var records []string
		for i := range 100 {
			records = append(records, fmt.Sprint("a/", i))
		}
		from, into := grouped(t, c, client.KeyspaceOptions{}, records...).Name(), grouped(t, c, client.KeyspaceOptions{}).Name()
		ann := team(t, c, "ann", from)
		c.Token(t, "ann", grant("write", into, ""))
		all := ann.Keyspace(from).All()
		var jobs []*client.Job
		add := func(j *client.Job, err error) {
			require.NoError(t, err)
			jobs = append(jobs, j)
		}
		add(schedule(t, ann, "nightly", from, "@daily"))
		add(client.NewFunc[any, any]("ignore").Apply(ctx, all, nil, client.JobRate(1)))
		add(ann.ExpireSpan(ctx, all, time.Hour, client.JobRate(1)))
		add(ann.QueryInto(ctx, all, client.Query{}, ann.Keyspace(into), "{key}", client.JobRate(1)))
		states := func(want client.JobState) {
			t.Helper()
			time.Sleep(3 * time.Second)
			for _, j := range jobs {
				status, err := c.DB.Job(j.ID()).Status(ctx)
				require.NoError(t, err)
				require.Equal(t, want, status.State, "%s: %v", status.Work, status.Err)
			}
		}

		c.Token(t, "ann", grant("read", "other", ""))
		_, err := c.DB.Auth().Revoke(ctx, "ann", grant("read", "other", ""))
		require.NoError(t, err)
		states(client.JobRunning)

		_, err = c.DB.Auth().RemoveUser(ctx, "ann")
		require.NoError(t, err)
		states(client.JobPaused)
		require.ErrorContains(t, c.DB.Job("nightly").Resume(ctx), `user "ann", does not exist`)

		team(t, c, "ann", from)
		c.Token(t, "ann", grant("write", into, ""))
		states(client.JobPaused)
		for _, j := range jobs {
			require.NoError(t, c.DB.Job(j.ID()).Resume(ctx))
		}
		states(client.JobRunning)
	})
}
