//go:build integration

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestImportByNestedFields: the files of DynamoDB and similar programs have their ids in nested fields. The import
// proposes these, and takes them in the spelling of "keyspace describe".
func TestImportByNestedFields(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		const dynamo = `{"Item":{"town":{"S":"Bonn"},"pk":{"S":"u1"}}}` + "\n" + `{"Item":{"town":{"S":"Bonn"},"pk":{"S":"u2"}}}` + "\n"
		locusWith(t, dynamo, env, "import", "-").fails(t, "has the fields Item, and nested ones such as Item.town.S, Item.pk.S; try --key 'Item.pk.S'")
		require.Zero(t, locusWith(t, dynamo, env, "import", "-", "--key", "Item.town.S/Item.pk.S").code)

		const mongo = `{"n":1,"_id":{"$oid":"65a1"}}` + "\n" + `{"n":2,"_id":{"$oid":"65a2"}}` + "\n"
		locusWith(t, mongo, env, "import", "-").fails(t, `try --key '_id["$oid"]'`)
		locusWith(t, mongo, env, "import", "-", "--key", "_id").fails(t, `--key can name _id["$oid"]`)
		require.Zero(t, locusWith(t, mongo, env, "import", "-", "--key", `_id["$oid"]`).code)
		locus(t, env, "scan", "--keys-only").is(t, "65a1\n65a2\nBonn/u1\nBonn/u2\n")
		require.Contains(t, locus(t, env, "keyspace", "describe", "default").out, `_id["$oid"]`)
	})
}
