//go:build integration

package rewind_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/rewind"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

type user struct {
	Org   string `json:"org"`
	ID    int    `json:"id"`
	Email string `json:"email"`
	City  string `json:"city"`
}

var (
	byEmail = table.Index{Name: "by-email", Fields: []string{"email"}, Unique: true}
	byCity  = table.Index{Name: "by-city", Fields: []string{"org", "city"}}
)

type users struct {
	world
	*table.Table[user]
}

func (w world) users(name string, indexes ...table.Index) users {
	t := table.MustDefine[user](name, []string{"org", "id"}, indexes...)
	require.NoError(w, tableclient.Create(w.ctx, w.DB, tables.Of(t), tables.Of(t).Declared())) // unprotected, unless partitioned
	return users{w, t}
}

// replace makes the table have exactly these records.
func (u users) replace(records ...user) {
	run := tableclient.Runner(u.DB).Transact
	for chunk := range slices.Chunk(u.all(), 200) {
		require.NoError(u, run(u.ctx, func(tx txn.Tx) error {
			for _, r := range chunk {
				require.NoError(u, u.Delete(tx, r.Org, r.ID))
			}
			return nil
		}))
	}
	for chunk := range slices.Chunk(records, 200) {
		require.NoError(u, tabledb.Insert(u.ctx, u.DB, u.Table, chunk...))
	}
}

// all returns the records, after checking that the indexes agree with them.
func (u users) all() (records []user) {
	require.NoError(u, u.Check(u.ctx, tabledb.Runner(u.DB), func(p table.Problem) { u.Error(p) }))
	for r, err := range u.Scan(tableclient.Reader(u.ctx, u.DB), table.Query{}) {
		require.NoError(u, err)
		records = append(records, r)
	}
	return records
}

// emails returns users with the IDs from first on.
func emails(first int, addresses ...string) (all []user) {
	for i, a := range addresses {
		all = append(all, user{"acme", first + i, a, "city of " + a})
	}
	return all
}

func TestTablesStayWhole(t *testing.T) {
	inWorld(t, func(w world) {
		for name, keyspace := range map[string]string{"people": "people", "legacy": "legacy", "box:people": "box"} {
			u := w.users(name, byEmail)
			if name == "people" {
				require.NoError(w, tabledb.Protect(w.ctx, w.DB, u.Table))
			}
			// 0 and 1 swap, 2 to 4 rotate, 5 to 7 shift, and 9 takes the address of 8.
			old := emails(0, "a", "b", "c", "d", "e", "f", "g", "h", "i")
			u.replace(old...)
			at := w.now()
			u.replace(append(emails(0, "b", "a", "d", "e", "c", "x", "f", "g"), emails(9, "i")...)...)
			u.Table = table.MustDefine[user](name, []string{"org", "id"}, byEmail, byCity)
			require.NoError(w, u.AddIndex(w.ctx, tabledb.Runner(w.DB), byCity.Name))

			require.Equal(w, "back=1 reverted=8 deleted=1", summary(w.apply(rewind.Options{Keyspace: keyspace, At: at})), name)
			require.Equal(w, old, u.all())
			page, err := u.List(tableclient.Reader(w.ctx, w.DB), table.Query{Index: byCity.Name, Equal: []any{"acme", "city of i"}})
			require.NoError(w, err)
			require.Equal(w, old[8:], page.Records)

			_, err = rewind.Plan(w.ctx, w.DB, rewind.Options{Keyspace: keyspace + "-indexes", At: at})
			require.ErrorContains(w, err, fmt.Sprintf("rewind keyspace %q instead", keyspace))
		}
	})
}

func TestUniqueConflictsAreReported(t *testing.T) {
	inWorld(t, func(w world) {
		u := w.users("people", byEmail)
		u.replace(emails(0, "a", "b", "c")...)
		at := w.now()
		u.replace(emails(3, "b")...)
		r, err := rewind.Apply(w.ctx, w.DB, rewind.Options{Keyspace: "people", At: at, OnlyMissing: true})
		require.ErrorIs(w, err, rewind.ErrIncomplete)
		require.Equal(w, "back=2 kept=1 refused=1", summary(r))
		require.Equal(w, tuple.MustPack("acme", 1), r.Problems[0].Key)
		require.ErrorAs(w, r.Problems[0].Err, new(*table.DuplicateError))
		require.Equal(w, append(emails(0, "a"), emails(2, "c", "b")...), u.all())

		// The old records violate an index that was added since. They also swapped their addresses.
		u = w.users("later", byEmail)
		u.replace(user{"acme", 0, "a", "Rome"}, user{"acme", 1, "b", "Rome"})
		at = w.now()
		u.replace(emails(0, "b", "a")...)
		u.Table = table.MustDefine[user]("later", []string{"org", "id"}, byEmail, table.Index{Name: "one", Fields: []string{"city"}, Unique: true})
		require.NoError(w, u.AddIndex(w.ctx, tabledb.Runner(w.DB), "one"))
		r, _ = rewind.Apply(w.ctx, w.DB, rewind.Options{Keyspace: "later", At: at})
		require.Equal(w, "refused=2", summary(r))
		require.Equal(w, emails(0, "b", "a"), u.all())
	})
}

// TestMoreConflictsThanFit: a wrong import has given all users new IDs, which sort after the old ones.
func TestMoreConflictsThanFit(t *testing.T) {
	inWorld(t, func(w world) {
		var addresses []string
		for i := range 300 {
			addresses = append(addresses, fmt.Sprint(i))
		}
		u := w.users("people", byEmail)
		u.replace(emails(0, addresses...)...)
		o := rewind.Options{Keyspace: "people", At: w.now(), Rate: 200} // so that the deletions come last
		u.replace(emails(1000, addresses...)...)
		r, err := rewind.ApplyWithFewConflicts(w.ctx, w.DB, o, 10)
		require.NoError(w, err)
		require.Equal(w, "back=300 deleted=300", summary(r))
		require.Equal(w, emails(0, addresses...), u.all())
	})
}

func TestPartitionedTables(t *testing.T) {
	inWorld(t, func(w world) {
		both := append(emails(0, "a"), user{"zeta", 0, "z", "Rome"})
		people := w.users("box:people", byEmail, byCity)
		guests := w.users("box:guests", byCity)
		gone := w.users("box:gone")
		for _, u := range []users{people, guests, gone} {
			u.replace(both...)
		}
		at := w.now()
		people.replace()
		guests.replace()
		require.NoError(w, tabledb.Drop(w.ctx, w.DB, gone.Table))

		tenant := w.User(w.T, "zeta", client.Grant{Permission: client.PermissionRead, Keyspace: "box", Prefix: tuple.MustPack("zeta")},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "box", Prefix: tuple.MustPack("zeta")})
		r, err := rewind.Apply(w.ctx, tenant, rewind.Options{Keyspace: "box", Table: "box:guests", Prefix: tuple.MustPack("zeta"), At: at})
		require.NoError(w, err)
		require.Equal(w, "back=1", summary(r))
		require.Equal(w, both[1:], guests.all())
		require.Empty(w, people.all())

		_, err = rewind.Apply(w.ctx, w.DB, rewind.Options{Keyspace: "box", Table: "box:gone", At: at})
		require.ErrorContains(w, err, "create it again")
		r, err = rewind.Apply(w.ctx, w.DB, rewind.Options{Keyspace: "box", At: at})
		require.ErrorIs(w, err, rewind.ErrIncomplete)
		require.Equal(w, "back=3 refused=2 unchanged=1", summary(r))
		require.Len(w, r.Problems, 1)
		require.ErrorIs(w, r.Problems[0].Err, table.ErrNotCreated)
		require.Equal(w, both, people.all())
		require.Equal(w, both, guests.all())
	}, locustest.Permissions())
}

func TestEntriesExpireWithTheirRecords(t *testing.T) {
	inWorld(t, func(w world) {
		u := w.users("people", byEmail)
		require.NoError(w, tabledb.Protect(w.ctx, w.DB, u.Table))
		require.NoError(w, tabledb.SetTTL(w.ctx, w.DB, u.Table, time.Minute))
		u.replace(emails(0, "a")...)
		at := w.now()
		u.replace()
		time.Sleep(50 * time.Second)
		require.Equal(w, "back=1", summary(w.apply(rewind.Options{Keyspace: "people", At: at})))
		require.Len(w, u.all(), 1)
		time.Sleep(11 * time.Second)
		require.Empty(w, u.all())
		require.Len(w, w.records(w.DB.Keyspace("people-indexes")), 1, "only the definition")
	})
}

func TestOpaqueFieldsNeedTheirType(t *testing.T) {
	type ticket struct {
		ID int `json:"id,string"`
	}
	inWorld(t, func(w world) {
		tickets := table.MustDefine[ticket]("tickets", []string{"id"})
		require.NoError(w, tabledb.Create(w.ctx, w.DB, tickets))
		require.NoError(w, tabledb.Insert(w.ctx, w.DB, tickets, ticket{7}))
		o := rewind.Options{Keyspace: "tickets", At: w.now()}
		require.NoError(w, tableclient.Runner(w.DB).Transact(w.ctx, func(tx txn.Tx) error { return tickets.Delete(tx, 7) }))
		_, err := rewind.Apply(w.ctx, w.DB, o)
		require.ErrorIs(w, err, table.ErrMismatch)
		o.Declared = []rewind.Table{tickets}
		require.Equal(w, "back=1", summary(w.apply(o)))
	})
}
