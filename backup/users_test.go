//go:build integration

package backup

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func reading(keyspace string) client.Grant {
	return client.Grant{Permission: client.PermissionRead, Keyspace: keyspace}
}

// closedCluster returns a cluster with permissions, in which bob may read the keyspace "orders".
func closedCluster(t *testing.T) *locustest.Cluster {
	c := locustest.New(t, locustest.Permissions())
	require.NoError(t, c.DB.CreateKeyspace(t.Context(), "orders", client.KeyspaceOptions{}))
	fill(t, c.DB.Keyspace("orders"), 20)
	c.Token(t, "bob", reading("orders"))
	return c
}

func backUpAll(t *testing.T, db *client.DB, r *Repository) Info {
	t.Helper()
	info, err := Create(t.Context(), db, r, CreateOptions{})
	require.NoError(t, err)
	return info
}

func mustRestore(t *testing.T, db *client.DB, r *Repository, id string, o RestoreOptions) Restored {
	t.Helper()
	done, err := Restore(t.Context(), db, r, id, o)
	require.NoError(t, err)
	return done
}

// requireRefused checks that a restore is refused for its access, and has written nothing.
func requireRefused(t *testing.T, db *client.DB, r *Repository, id string, o RestoreOptions, why string) {
	t.Helper()
	o.Progress = func(_, _ int64) { t.Error("records were written") }
	_, err := Restore(t.Context(), db, r, id, o)
	require.ErrorIs(t, err, ErrWidensAccess)
	require.ErrorContains(t, err, why)
}

// grantsIn returns the grants of each user but the test's administrator.
func grantsIn(t *testing.T, db *client.DB) map[string][]client.Grant {
	t.Helper()
	p, err := db.Auth().Policy(t.Context())
	require.NoError(t, err)
	grants := make(map[string][]client.Grant)
	for _, u := range p.Users {
		if u.Name != locustest.Admin {
			grants[u.Name] = u.Grants
		}
	}
	return grants
}

func changed(t *testing.T) func(client.AuthChange, error) {
	return func(_ client.AuthChange, err error) {
		t.Helper()
		require.NoError(t, err)
	}
}

func TestUsers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, repo := closedCluster(t), openDir(t)
		module, err := os.ReadFile("../examples/guests/c/square.wasm")
		require.NoError(t, err)
		_, err = c.DB.RegisterFunction(ctx, "square", module)
		require.NoError(t, err)
		grants := []client.Grant{
			reading("orders"),
			{Permission: client.PermissionExecute, Keyspace: "*", Function: "any", Prefix: []byte{0xff}},
			{Permission: client.PermissionExecute, Keyspace: "orders", Function: "empty", Exact: true, Argument: []byte{}},
		}
		reader, limits := c.User(t, "reader", grants...), client.UserLimits{RequestsPerSecond: 5000, FuelPerSecond: 7}
		changed(t)(c.DB.Auth().SetLimits(ctx, "reader", limits))

		_, err = Create(ctx, reader, repo, CreateOptions{Keyspaces: []string{"orders"}, Users: true})
		require.ErrorIs(t, err, client.ErrPermission)
		partial, err := Create(ctx, reader, repo, CreateOptions{Keyspaces: []string{"orders"}})
		require.NoError(t, err)
		require.EqualValues(t, 20, partial.Records)
		require.Len(t, partial.Omitted, 3)
		require.Contains(t, partial.Omitted[0].String(), "function square: ")
		require.Equal(t, "jobs", partial.Omitted[1].Kind)
		full := backUpAll(t, c.DB, repo)
		require.True(t, full.Users)
		require.Empty(t, full.Omitted)

		other := locustest.New(t, locustest.Permissions()).DB
		_, err = Restore(ctx, other, repo, partial.ID, RestoreOptions{Users: true})
		require.ErrorContains(t, err, "has no users")
		mustRestore(t, other, repo, partial.ID, RestoreOptions{})
		mustRestore(t, other, repo, full.ID, RestoreOptions{Keyspaces: []string{"orders"}, Replace: true})
		require.Empty(t, grantsIn(t, other), "neither a backup without users nor a partial restore adds any")

		done := mustRestore(t, other, repo, full.ID, RestoreOptions{Replace: true})
		require.Equal(t, []string{"bob", "reader"}, done.Users)
		p, err := other.Auth().Policy(ctx)
		require.NoError(t, err)
		require.Equal(t, client.User{Name: "reader", Grants: grants, Limits: limits}, p.Users[1], "without its token")
	})
}

func TestO23NoRevocationIsUndone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, repo := closedCluster(t), openDir(t)
		c.Token(t, "eve", reading("orders"))
		id := backUpAll(t, c.DB, repo).ID
		other := locustest.New(t, locustest.Permissions()).DB
		mustRestore(t, other, repo, id, RestoreOptions{})

		for _, db := range []*client.DB{other, c.DB} {
			changed(t)(db.Auth().Revoke(ctx, "bob", reading("orders")))
			changed(t)(db.Auth().RemoveUser(ctx, "eve"))
			for _, users := range []bool{false, true} {
				mustRestore(t, db, repo, id, RestoreOptions{Replace: true, Users: users})
				require.Equal(t, map[string][]client.Grant{"bob": nil}, grantsIn(t, db))
			}
		}

		// The repository knows of the revocations too, once the continuous backup has passed them.
		require.NoError(t, Follow(ctx, c.DB, repo, FollowOptions{Once: true}))
		third := locustest.New(t, locustest.Permissions()).DB
		mustRestore(t, third, repo, id, RestoreOptions{})
		require.Equal(t, map[string][]client.Grant{"bob": nil}, grantsIn(t, third))
	})
}

// Like a cluster of an earlier release, one that was created without TLS does not list the users that it has removed.
func TestO23UnknownRemovals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, other := startCluster(t, 1), startCluster(t, 1)
		repo := openDir(t)
		changed(t)(db.Auth().CreateUser(t.Context(), "bob"))
		id := backUpAll(t, db, repo).ID
		require.Equal(t, []string{"bob"}, mustRestore(t, other, repo, id, RestoreOptions{}).Users)
		changed(t)(other.Auth().Preparing().RemoveUser(t.Context(), "bob"))

		require.Regexp(t, "bob: it may have been removed", mustRestore(t, other, repo, id, RestoreOptions{}).Omitted)
		require.Empty(t, grantsIn(t, other))
		require.Equal(t, []string{"bob"}, mustRestore(t, other, repo, id, RestoreOptions{Users: true}).Users)
	})
}

func TestO23TargetWithoutPermissions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, repo := closedCluster(t), openDir(t)
		full := backUpAll(t, c.DB, repo)
		bobs, err := Create(ctx, c.User(t, "bob"), repo, CreateOptions{Keyspaces: []string{"orders"}})
		require.NoError(t, err)
		insecure, disabled := startCluster(t, 1), locustest.New(t, locustest.Permissions()).DB
		changed(t)(disabled.Auth().Disable(ctx))

		for _, db := range []*client.DB{insecure, disabled} {
			requireRefused(t, db, repo, full.ID, RestoreOptions{}, "does not enforce permissions")
			requireRefused(t, db, repo, bobs.ID, RestoreOptions{}, "does not enforce permissions")
		}
		require.Equal(t, []string{"bob", locustest.Admin}, mustRestore(t, insecure, repo, full.ID, RestoreOptions{WidenAccess: true}).Users)

		// Data that was open may go anywhere.
		open := backUpAll(t, insecure, repo)
		mustRestore(t, disabled, repo, open.ID, RestoreOptions{})

		// An earlier release has recorded nothing about access.
		p, m, err := repo.complete(ctx, full.ID)
		require.NoError(t, err)
		m.access = access{}
		require.NoError(t, repo.write(ctx, manifestFile, p.file(manifestName), m))
		requireRefused(t, disabled, repo, full.ID, RestoreOptions{Replace: true}, "does not enforce permissions")
		mustRestore(t, insecure, repo, full.ID, RestoreOptions{Replace: true})
		patterns := locustest.New(t, locustest.Permissions())
		patterns.Token(t, "bob", reading("o*"))
		requireRefused(t, patterns.DB, repo, full.ID, RestoreOptions{}, `user "bob" has read on keyspace "o*"`)
	})
}

// Permissions are enabled after the full backup, so only the segments say that the data was closed.
func TestO23ContinuousBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, repo := closedCluster(t), openDir(t)
		changed(t)(c.DB.Auth().Disable(ctx))
		require.NoError(t, Follow(ctx, c.DB, repo, FollowOptions{Once: true}))
		changed(t)(c.DB.Auth().Enable(ctx, locustest.Admin))
		c.Token(t, "eve", reading("orders"))
		time.Sleep(time.Second)
		require.NoError(t, Follow(ctx, c.DB, repo, FollowOptions{Once: true}))

		requireRefused(t, startCluster(t, 1), repo, "", RestoreOptions{}, "does not enforce permissions")
		other := locustest.New(t, locustest.Permissions()).DB
		require.Equal(t, []string{"bob", "eve"}, mustRestore(t, other, repo, "", RestoreOptions{}).Users)
	})
}

func TestO23GrantsReachNoOtherData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, repo := closedCluster(t), openDir(t)
		c.Token(t, "dev", reading("test-*"))
		c.Token(t, "auditor", reading("*"), reading("orders"))
		c.Token(t, "boss", client.Grant{Permission: client.PermissionAdmin, Keyspace: "*"})
		id := backUpAll(t, c.DB, repo).ID
		as := func(name string) RestoreOptions {
			return RestoreOptions{Keyspaces: []string{"orders"}, As: map[string]string{"orders": name}, Users: true}
		}
		requireRefused(t, c.DB, repo, id, as("test-orders"), `user "dev" has read on keyspace "test-*"`)
		mustRestore(t, c.DB, repo, id, as("copy"))

		// The target's users get no data of the backup.
		other := locustest.New(t, locustest.Permissions())
		other.Token(t, "carol", reading("ord*"))
		requireRefused(t, other.DB, repo, id, RestoreOptions{}, `user "carol"`)
		changed(t)(other.DB.Auth().RemoveUser(ctx, "carol"))

		// The backup's users get no data of the target, and none that was closed to them under its former name.
		require.NoError(t, other.DB.CreateKeyspace(ctx, "payroll", client.KeyspaceOptions{}))
		done := mustRestore(t, other.DB, repo, id, as("test-orders"))
		require.Contains(t, fmt.Sprint(done.Omitted), `read on all keyspaces would also open keyspace payroll`)
		want := map[string][]client.Grant{"auditor": {reading("orders")}, "bob": {reading("orders")}, "boss": nil, "dev": nil}
		require.Equal(t, want, grantsIn(t, other.DB))

		// A grant may also be given while the records are written.
		late := as("late")
		late.Checked = func(_, _ int64) { other.Token(t, "dave", reading("late")) }
		_, err := Restore(ctx, other.DB, repo, id, late)
		require.ErrorIs(t, err, ErrWidensAccess)
	})
}

// A drill has created the administrator, whom production removes before the real restore.
func TestO23ARemovedAdministratorGetsNoData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, repo := closedCluster(t), openDir(t)
		c.Token(t, "ops", client.Grant{Permission: client.PermissionAdmin, Keyspace: "*"})
		standby := locustest.New(t, locustest.Permissions())
		mustRestore(t, standby.DB, repo, backUpAll(t, c.DB, repo).ID, RestoreOptions{})
		standby.Token(t, "local", client.Grant{Permission: client.PermissionAdmin, Keyspace: "*"})

		changed(t)(c.DB.Auth().RemoveUser(t.Context(), "ops"))
		id := backUpAll(t, c.DB, repo).ID
		requireRefused(t, standby.DB, repo, id, RestoreOptions{Replace: true}, `the administrator "ops" was removed`)
		changed(t)(standby.DB.Auth().RemoveUser(t.Context(), "ops"))
		mustRestore(t, standby.DB, repo, id, RestoreOptions{Replace: true})
	})
}

func TestO23AReusedNameGetsNoOldData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, repo := closedCluster(t), openDir(t)
		id := backUpAll(t, c.DB, repo).ID
		m, err := repo.OpenMoment(ctx, MomentOptions{Backup: id})
		require.NoError(t, err)
		defer m.Close()
		c.Token(t, "eve", reading("orders"))
		require.NoError(t, m.CheckAccess(ctx, c.DB), "the grant is on the keyspace that was backed up")

		require.NoError(t, c.DB.DropKeyspace(ctx, "orders"))
		require.NoError(t, c.DB.CreateKeyspace(ctx, "orders", client.KeyspaceOptions{}))
		require.ErrorIs(t, m.CheckAccess(ctx, c.DB), ErrWidensAccess)
		requireRefused(t, c.DB, repo, id, RestoreOptions{Replace: true}, `user "eve"`)
		changed(t)(c.DB.Auth().RemoveUser(ctx, "eve"))
		mustRestore(t, c.DB, repo, id, RestoreOptions{Replace: true})
	})
}
