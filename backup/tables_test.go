//go:build integration

package backup

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// tableCluster has the protected, partitioned table box, with a definition, a record and its entry in a global index.
type tableCluster struct {
	*testing.T
	db   *client.DB
	repo *Repository
}

var seat = tuple.MustPack("acme", "seats", 1)

func newTableCluster(t *testing.T) tableCluster {
	c := tableCluster{t, startCluster(t, 1), openDir(t)}
	require.NoError(t, c.db.CreateKeyspace(t.Context(), "box", client.KeyspaceOptions{Protected: true, Group: client.GroupRule{Elements: 1}}))
	require.NoError(t, c.db.CreateKeyspace(t.Context(), "box-indexes", client.KeyspaceOptions{Protected: true}))
	c.write("saved")
	return c
}

func (c tableCluster) write(value string) {
	_, err := c.db.Transact(c.Context(), func(tx *client.Tx) error {
		for _, w := range []txn.Write{
			{Keyspace: "box", Key: tuple.MustPack(nil, 0, "seats")},
			{Keyspace: "box", Key: seat, TTL: time.Hour}, {Keyspace: "box-indexes", Key: seat, TTL: time.Hour},
		} {
			w.Value, w.ByTable = []byte(value), true
			require.NoError(c, tx.Portable().(txn.Writer).Write(w))
		}
		return nil
	})
	require.NoError(c, err)
}

func (c tableCluster) backUp(o CreateOptions) Info {
	info, err := Create(c.Context(), c.db, c.repo, o)
	require.NoError(c, err)
	return info
}

// backUpAsReleased makes a backup that has what one of an earlier release would.
func (c tableCluster) backUpAsReleased(keyspaces ...string) string {
	id := c.backUp(CreateOptions{}).ID
	p, m, err := c.repo.complete(c.Context(), id)
	require.NoError(c, err)
	m.Parts = slices.DeleteFunc(m.Parts, func(p part) bool { return !slices.Contains(keyspaces, m.byID[p.Keyspace].Name) })
	m.Keyspaces = slices.DeleteFunc(m.Keyspaces, func(k keyspace) bool { return !slices.Contains(keyspaces, k.Name) })
	for i := range m.Keyspaces {
		m.Keyspaces[i].Protected, m.Keyspaces[i].Elements = false, 0
	}
	require.NoError(c, c.repo.write(c.Context(), manifestFile, p.file(manifestName), m))
	return id
}

// requireTable checks both halves of a table, and returns when its record expires.
func (c tableCluster) requireTable(name, value string) (expires time.Time) {
	c.Helper()
	for i, name := range []string{name, name + "-indexes"} {
		info, err := c.db.Keyspace(name).Info(c.Context())
		require.NoError(c, err)
		require.True(c, info.Protected, name)
		require.Equal(c, 1-i, info.Group.Elements)
		item, err := c.db.Keyspace(name).Get(c.Context(), seat)
		require.NoError(c, err)
		require.Equal(c, value, string(item.Value), name)
		if i == 0 {
			expires = item.Expires.Time()
		}
		require.Equal(c, expires, item.Expires.Time())
	}
	return expires
}

func (c tableCluster) names() (names []string) {
	all, err := c.db.Keyspaces(c.Context())
	require.NoError(c, err)
	for _, k := range all {
		names = append(names, k.Name)
	}
	return names
}

func TestO20BothHalvesAreTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newTableCluster(t), t.Context()
		expires := c.requireTable("box", "saved")
		for _, half := range []string{"box-indexes", "box"} {
			require.Equal(t, []string{"box", "box-indexes"}, c.backUp(CreateOptions{Keyspaces: []string{half}}).Keyspaces)
			_, err := Create(ctx, c.db, c.repo, CreateOptions{Exclude: []string{half}})
			require.ErrorContains(t, err, "exclude both, or neither")
		}
		old := c.backUpAsReleased("box", "box-indexes")
		current := c.backUp(CreateOptions{}).ID
		for _, id := range []string{current, old} {
			time.Sleep(1234567 * time.Microsecond)
			c.write("later")
			as := map[string]string{"box": "copy-" + id}
			_, err := Restore(ctx, c.db, c.repo, id, RestoreOptions{Keyspaces: []string{"box"}, As: as})
			require.NoError(t, err)
			require.Len(t, as, 1, "the caller's options are unchanged")
			require.Equal(t, expires, c.requireTable("copy-"+id, "saved"))
			c.requireTable("box", "later")

			_, err = Restore(ctx, c.db, c.repo, id, RestoreOptions{Keyspaces: []string{"box"}, Replace: true})
			require.NoError(t, err)
			require.Equal(t, expires, c.requireTable("box", "saved"))
		}
	})
}

func TestO20OneHalfIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCluster(t)
		whole := c.backUp(CreateOptions{}).ID
		old := c.backUpAsReleased("box", "box-indexes")
		half := c.backUpAsReleased("box")
		c.write("later")
		for _, tc := range []struct {
			id, keyspaces string
			as            map[string]string
			want          string
		}{
			{whole, "box-indexes", nil, `select "box", which restores both`},
			{old, "box-indexes", nil, `select "box", which restores both`},
			{half, "box", nil, "lacks the other half"},
			{half, "box", map[string]string{"box": "box-indexes"}, "lacks the other half"},
			{whole, "", map[string]string{"box-indexes": "other"}, "give only the first a new name"},
			{whole, "box box-indexes", map[string]string{"box": "a", "box-indexes": "b-indexes"}, "give only the first a new name"},
			{whole, "box", map[string]string{"box": "box-indexes"}, "give only the first a new name"},
		} {
			_, err := Restore(t.Context(), c.db, c.repo, tc.id, RestoreOptions{Keyspaces: strings.Fields(tc.keyspaces), As: tc.as, Replace: true})
			require.ErrorContains(t, err, tc.want)
			require.Equal(t, []string{"box", "box-indexes", "default"}, c.names())
			c.requireTable("box", "later")
		}
	})
}

// A table that was protected after its backup stays protected, and a backup without such tables keeps its format.
func TestO20ProtectionIsPassedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := tableCluster{t, startCluster(t, 1), openDir(t)}, t.Context()
		formats := func(id string) (list []byte) {
			p, _, err := c.repo.complete(ctx, id)
			require.NoError(t, err)
			for _, name := range []string{planName, manifestName} {
				file, err := c.repo.files.Get(ctx, p.file(name), maxContent)
				require.NoError(t, err)
				list = append(list, file[versionAt])
			}
			return list
		}
		halves := []string{"orders", "orders-indexes"}
		for _, name := range halves {
			require.NoError(t, c.db.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
		}
		id := c.backUp(CreateOptions{}).ID
		require.Equal(t, []byte{1, 1}, formats(id))
		for _, name := range halves {
			require.NoError(t, c.db.AlterKeyspace(ctx, name, client.KeyspaceChange{Protected: new(true)}))
		}
		require.Equal(t, []byte{2, 2}, formats(c.backUp(CreateOptions{}).ID), "earlier releases refuse it")
		done, err := Restore(ctx, c.db, c.repo, id, RestoreOptions{Keyspaces: halves[:1], Replace: true})
		require.NoError(t, err)
		require.Len(t, done.Keyspaces, 2)
		for _, name := range halves {
			_, err := c.db.Keyspace(name).Put(ctx, seat, nil)
			require.ErrorContains(t, err, "protected table orders")
		}
	})
}

// The placement driver stops what a program of an earlier release, or a person after an interrupted restore, would rename.
func TestO20HalvesAreRenamedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newTableCluster(t), t.Context()
		for name, protected := range map[string]bool{"restored-a": true, "restored-b": true, "restored-c": false, "restored-d": false, "restored-e": true} {
			require.NoError(t, c.db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Protected: protected}))
		}
		rename := func(pairs ...string) error {
			var renames []client.Rename
			for pair := range slices.Chunk(pairs, 2) {
				old, _ := c.db.Keyspace(pair[1]).Info(ctx) // the name may be free
				renames = append(renames, client.Rename{From: pair[0], To: pair[1], Options: client.RenameOptions{Replace: old.ID}})
			}
			_, err := c.db.ReplaceKeyspaces(ctx, renames...)
			return err
		}
		require.ErrorContains(t, rename("restored-a", "box"), `rename the other half to "box-indexes"`)
		require.ErrorContains(t, rename("restored-a", "new"), `rename the other half to "new-indexes"`)
		require.ErrorContains(t, rename("restored-a", "box", "restored-c", "box-indexes"), "rename the other half")
		require.ErrorContains(t, rename("restored-c", "box-indexes"), "locus table unprotect")
		require.ErrorContains(t, rename("restored-c", "box", "restored-d", "box-indexes"), "locus table unprotect")
		c.requireTable("box", "saved")
		require.NoError(t, rename("restored-a", "box", "restored-b", "box-indexes"))
		require.NoError(t, c.db.DropKeyspace(ctx, "restored-e"), "a leftover is no table")
	})
}

func TestRestoreNamesTheOtherHalfOfAnUnprotectedTable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := tableCluster{t, startCluster(t, 1), openDir(t)}
		newKeyspaces(t, c.db, "people", "people-indexes")
		done, err := Restore(t.Context(), c.db, c.repo, c.backUp(CreateOptions{}).ID, RestoreOptions{Keyspaces: []string{"people"}, Replace: true})
		require.NoError(t, err)
		require.Len(t, done.Omitted, 1)
		require.Contains(t, done.Omitted[0].String(), "people-indexes: it was not selected")
	})
}
