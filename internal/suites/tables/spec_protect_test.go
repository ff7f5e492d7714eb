//go:build integration

package tables

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
)

const peopleSpec = `{"key":["id:integer"],"indexes":[{"name":"by-mail","fields":["mail:string"],"unique":true}]`

func bypass(db *client.DB, id int) error {
	_, err := db.Keyspace("people").Put(ctx, tuple.MustPack(id), fmt.Appendf(nil, `{"id":%d,"mail":"m%[1]d"}`, id))
	return err
}

// A backup of a released program restores the definition, but not the protection of the keyspaces.
func TestKeyspacesHaveLostTheirProtection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		people := createFromSpec(t, db, "people", peopleSpec+`,"ttl":"1h"}`)
		requireProtected := func(want bool) {
			t.Helper()
			s, err := tableclient.Describe(ctx, db, people)
			require.NoError(t, err)
			require.Equal(t, want, s.Protected)
			listed, err := tableclient.List(ctx, db, 0)
			require.NoError(t, err)
			require.Equal(t, []tableclient.Described{{Name: "people", Spec: s}}, listed)
		}
		requireProtected(true)
		for _, name := range people.Keyspaces() {
			require.NoError(t, db.AlterKeyspace(ctx, name, client.KeyspaceChange{Protected: new(false)}))
			requireProtected(false)
		}
		require.ErrorContains(t, tableclient.SetTTL(ctx, db, people, "2h"), "must be protected")
		require.NoError(t, bypass(db, 1))
		for range 2 {
			require.ErrorContains(t, tableclient.Protect(ctx, db, people), "missing entry")
			requireProtected(false)
		}
		require.Len(t, specProblems(t, db, people.Repair), 1)
		require.NoError(t, tableclient.Protect(ctx, db, people))
		requireProtected(true)
	})
}

func TestPartitionsNeedKeyspacesOfTheirOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		seats := createFromSpec(t, db, "box:seats", seatsSpec)
		s, _ := tables.ParseSpec([]byte(seatsSpec))
		// A drop of box:* was interrupted. With a new keyspace, the global indexes would be ready and empty.
		require.NoError(t, db.AlterKeyspace(ctx, "box-indexes", client.KeyspaceChange{Protected: new(false)}))
		require.NoError(t, db.DropKeyspace(ctx, "box-indexes"))
		require.ErrorContains(t, tableclient.Create(ctx, db, seats, s), "box-indexes is missing")
		require.NoError(t, tableclient.DropNamed(ctx, db, "box:*"))

		require.NoError(t, db.CreateKeyspace(ctx, "box", client.KeyspaceOptions{Group: client.GroupRule{Elements: 1}}))
		_, err := db.Keyspace("box").Put(ctx, tuple.MustPack("acme", "seats", 1), []byte("of another program"))
		require.NoError(t, err)
		require.ErrorContains(t, tableclient.Create(ctx, db, seats, s), "the keyspace box has records")
	})
}
