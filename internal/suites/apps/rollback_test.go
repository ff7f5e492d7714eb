//go:build integration

package apps

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
)

// Without the withdrawal, the chain of later calls goes on, and the unique index refuses the second row without a slug.
func TestARollbackEndsAllOfTheLaterCode(t *testing.T) {
	first := version{}
	second := version{fields: "slug:string?", functions: "chain", table: `, "indexes": [{"name": "bySlug", "fields": ["slug"], "unique": true}]`}

	for name, before := range map[string]func(blog){
		"at once": func(blog) {},
		"after another rollback": func(b blog) {
			b.deploy(version{functions: "other"})
			b.deploy(first)
			b.deploy(second)
		},
		"after an interrupted one": func(b blog) {
			ctx, interrupt := context.WithCancel(b.t.Context())
			defer interrupt()
			_, err := b.try(ctx, first, appclient.Options{OnStep: func(step string) {
				if step == "withdraw function chain" {
					interrupt()
				}
			}})
			require.ErrorIs(b.t, err, context.Canceled)
		},
		"after deploys of a release without a history": func(b blog) {
			record := b.app().Record
			record.History = nil
			value, _ := json.Marshal(record)
			_, err := b.db.Transact(b.t.Context(), func(tx *client.Tx) error {
				return tx.Portable().(txn.Writer).Write(txn.Write{Keyspace: "blog", Key: []byte(appfmt.Deploys), Value: value, ByTable: true})
			})
			require.NoError(b.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				b := blog{t, c.DB}
				b.deploy(first)
				b.deploy(second)
				b.load(2, `, "slug": "s#"`)
				_, err := call(t, c.DB, "blog:chain", "null")
				require.NoError(t, err)
				before(b)

				plan := b.deploy(first)
				require.Contains(t, fmt.Sprint(plan.Warnings), "the later calls of chain (1) wait")
				require.Contains(t, fmt.Sprint(plan.Warnings), `the field "slug" of posts is not in the code`)
				visits := b.visits()
				time.Sleep(time.Minute)
				require.Equal(t, visits, b.visits())
				_, err = call(t, c.DB, "blog:chain", "null")
				require.ErrorAs(t, err, new(*client.FunctionNotFoundError))

				// The earlier code adds rows, and copies one with a field of the later code.
				for _, record := range []string{`{"id": 3}`, `{"id": 4}`, `{"id": 5, "slug": "s1"}`} {
					require.NoError(t, b.put(record))
				}
			})
		})
	}
}

func TestARollbackIsRefusedIfRowsLackItsFields(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		first := version{fields: "name:string"}
		b.deploy(first)
		b.deploy(version{fields: "title:string"})
		b.load(3, `, "title": "a"`)

		_, err := b.try(t.Context(), first, appclient.Options{})
		require.ErrorContains(t, err, `3 of the 3 rows in posts break the fields in the code, such as (1): the field "name" is missing; declare`)
		require.NoError(t, b.put(`{"id": 4, "title": "a"}`))
	})
}

func TestARefusedRollbackLetsAMigrationGoOn(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		first := version{fields: "name:string"}
		second := version{fields: "name:string?", functions: "fill"}
		b.deploy(first)
		b.load(50, `, "name": "a"`)
		b.halt(second)
		require.NoError(t, b.put(`{"id": 1}`))

		end := b.begin(t.Context(), second)
		_, err := b.try(t.Context(), first, appclient.Options{})
		require.ErrorContains(t, err, "The code from before this deploy is still active. Remove")
		require.NoError(t, end())
	})
}

func TestARemovedFunctionStaysUntilItIsWithdrawn(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{functions: "old"})
		b.load(1, "")
		other := module(`{"functions": [{"name": "do"}]}`)
		for _, withdraw := range []bool{false, true} {
			_, err := appclient.Deploy(t.Context(), c.DB, "blog", other, appclient.Options{Withdraw: withdraw})
			require.NoError(t, err)
			_, err = call(t, c.DB, "blog:old", `{"ops": []}`)
			require.Equal(t, withdraw, err != nil, err)
		}
		require.NoError(t, b.do("table.update", `"key": [1], "set": {}`))
	})
}
