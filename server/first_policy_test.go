package server

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

var readPublic = client.Grant{Permission: client.PermissionRead, Keyspace: "default", Prefix: []byte("public/")}

// openAs opens a client of one node with the certificate of a user.
func openAs(t *testing.T, n *node, ca authority, user string) (*client.DB, error) {
	files := client.TLSFiles(ca.issue(t, t.TempDir(), user, clientOnly, nameless))
	db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}, TLSFiles: files})
	if err == nil {
		t.Cleanup(func() { _ = db.Close() })
	}
	return db, err
}

// TestNewClusterEnforcesPermissions: with TLS and no other option, a user gets only what was granted, on every node.
// Otherwise a grant succeeds, and its user reads everything.
func TestNewClusterEnforcesPermissions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		ca := newAuthority(t, t.TempDir(), "ca")
		files := ca.issue(t, t.TempDir(), "node", likeLocusCert)
		first := startNode(t, secureOptions(t, t.TempDir(), files))
		require.True(t, first.authority.Stats().Enabled, "before the first heartbeat")
		second := startNode(t, secureOptions(t, t.TempDir(), files, first.Addr()))
		require.True(t, second.authority.Stats().Enabled, "from the moment at which it joins")

		root, err := openAs(t, second, ca, "root")
		require.NoError(t, err)
		_, err = root.Auth().CreateUser(ctx, "bob", readPublic)
		require.NoError(t, err)
		for _, n := range []*node{first, second} {
			_, err = openAs(t, n, ca, "stranger")
			require.ErrorIs(t, err, client.ErrPermission)
			require.ErrorContains(t, err, "locus cert create-client root")

			bob, err := openAs(t, n, ca, "bob")
			require.NoError(t, err)
			_, err = bob.Keyspace("default").Get(ctx, []byte("public/a"))
			require.ErrorIs(t, err, client.ErrNotFound)
			_, err = bob.Keyspace("default").Get(ctx, []byte("salary/ann"))
			require.ErrorIs(t, err, client.ErrPermission)
		}

		webServer := callerWith(t, first, ca.issue(t, t.TempDir(), "web"))
		for method, err := range nodeCalls(ctx, t, webServer) {
			require.ErrorIs(t, err, client.ErrPermission, "another server certificate of the CA calls %s", method)
		}
	})
}

// TestLoopbackPortEnforcesPermissions: the HTTP port of a secure node is guarded also if it listens on loopback.
// The node is alone, so that it stays ready: a founder that is joined in its first second may hand over all of its
// leases at once, because no other node has confirmed its clock yet (rule C4).
func TestLoopbackPortEnforcesPermissions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca := newAuthority(t, t.TempDir(), "ca")
		n := startNode(t, secureOptions(t, t.TempDir(), ca.issue(t, t.TempDir(), "node", likeLocusCert)))
		root, err := openAs(t, n, ca, "root")
		require.NoError(t, err)
		_, err = root.Auth().CreateUser(t.Context(), "bob", readPublic)
		require.NoError(t, err)
		checkLoopbackPort(t, n, root)
	})
}

// checkLoopbackPort asks for each path without a token, as bob, and as root.
func checkLoopbackPort(t *testing.T, n *node, root *client.DB) {
	tokens := []string{""}
	for _, user := range []string{"bob", "root"} {
		token, err := root.Auth().CreateToken(t.Context(), user, 0)
		require.NoError(t, err)
		tokens = append(tokens, token.Secret)
	}
	eventually(t, "it is ready", func() bool { return n.unready() == "" })
	for path, want := range map[string][]int{
		"/healthz":             {200, 200, 200},
		"/readyz":              {200, 200, 200},
		"/metrics":             {401, 200, 200},
		"/debug/pprof/":        {401, 403, 200},
		"/debug/pprof/heap":    {401, 403, 200},
		"/debug/pprof/cmdline": {401, 403, 404},
	} {
		var got []int
		for _, token := range tokens {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.HTTPAddr()+path, nil)
			require.NoError(t, err)
			if token != "" {
				r.Header.Set("Authorization", "Bearer "+token)
			}
			resp, err := simnet.HTTPClient(t).Do(r)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			got = append(got, resp.StatusCode)
		}
		require.Equal(t, want, got, path)
	}
}

// TestFounderNeedsANodeName: with the certificates of another CA, a cluster is created only with --tls-node-name.
// Otherwise each server certificate of that CA would be an administrator.
func TestFounderNeedsANodeName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca := newAuthority(t, t.TempDir(), "ca")
		o := secureOptions(t, t.TempDir(), ca.issue(t, t.TempDir(), "node", alsoNamed("node.test")))
		require.ErrorContains(t, tryStart(t, o), "--tls-node-name")

		waiting := o
		reserveAddress(t, &waiting)
		waiting.Join = []string{waiting.Listen}
		ctx, cancel := context.WithCancel(t.Context())
		var starting sync.WaitGroup
		starting.Go(func() { _, _ = start(onHost(ctx, t, waiting), waiting) }) // it ends with ctx
		_, _, err := client.Init(simnet.Context(t), client.Options{Addrs: waiting.Join, TLSFiles: client.TLSFiles(o.TLS)})
		cancel()
		starting.Wait()
		require.ErrorContains(t, err, "--tls-node-name")

		o.TLSNodeName = "node.test"
		require.True(t, startNode(t, o).authority.Stats().Enabled)
	})
}

// TestUnenforcedChangesAreRefused: a cluster whose permissions are off keeps that setting, and takes a change that seems
// to restrict a user only as a preparation.
func TestUnenforcedChangesAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		ca := newAuthority(t, t.TempDir(), "ca")
		o := secureOptions(t, t.TempDir(), ca.issue(t, t.TempDir(), "node", likeLocusCert))
		db, err := openAs(t, startNode(t, withoutPermissions(t, o)), ca, "bob")
		require.NoError(t, err)
		_, err = db.Auth().MergeUsers(ctx, []client.User{{Name: "bob"}, {Name: "eve"}})
		require.NoError(t, err)

		limits := client.UserLimits{RequestsPerSecond: 1000}
		for _, change := range []func(client.Auth) (client.AuthChange, error){
			func(a client.Auth) (client.AuthChange, error) { return a.Grant(ctx, "bob", readPublic) },
			func(a client.Auth) (client.AuthChange, error) { return a.CreateUser(ctx, "ann", readPublic) },
			func(a client.Auth) (client.AuthChange, error) { return a.Revoke(ctx, "ann", readPublic) },
			func(a client.Auth) (client.AuthChange, error) { return a.SetLimits(ctx, "bob", limits) },
			func(a client.Auth) (client.AuthChange, error) { return a.RemoveUser(ctx, "eve") },
		} {
			_, err = change(db.Auth())
			require.ErrorContains(t, err, "--prepare")
			_, err = change(db.Auth().Preparing())
			require.NoError(t, err)
		}

		_, err = db.Auth().Enable(ctx, "root")
		require.NoError(t, err)
		_, err = db.Keyspace("default").Get(ctx, []byte("public/a"))
		require.ErrorIs(t, err, client.ErrNotFound)
		_, err = db.Keyspace("default").Get(ctx, []byte("salary/ann"))
		require.ErrorIs(t, err, client.ErrPermission)
	})
}
