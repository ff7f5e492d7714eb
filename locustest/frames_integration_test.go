//go:build integration

package locustest_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// Rule U31. The stream of one client has moved, and that of the other has not.
func TestAMovedStreamEndsLikeAnyOther(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"grant", "token", "certificate", "activity"} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, c := t.Context(), locustest.New(t, locustest.Permissions())
				name := c.Keyspace(t).Name()
				grant := client.Grant{Permission: client.PermissionWrite, Keyspace: name}
				c.Token(t, "ann", grant)
				token, err := c.DB.Auth().CreateToken(ctx, "ann", 0)
				require.NoError(t, err)
				o := client.Options{TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(token.Secret)}
				if what == "certificate" {
					o.Token = nil
					o.TLSFiles, err = c.Certificate("ann", 10*time.Second)
					require.NoError(t, err)
				}
				moved, stayed := open(t, c, o).Keyspace(name), open(t, c, o).Keyspace(name)
				move(t, c, c.Nodes[0], moved)
				put(t, stayed, "v")

				switch what {
				case "grant":
					_, err = c.DB.Auth().Revoke(ctx, "ann", grant)
				case "token":
					_, err = c.DB.Auth().RevokeToken(ctx, token.ID)
				case "certificate":
					time.Sleep(11 * time.Second)
				case "activity":
					list, err := c.DB.Activities(ctx, client.ActivityFilter{Owner: "ann"})
					require.NoError(t, err)
					_, err = c.DB.EndActivities(ctx, list.Activities[0].ID, list.Activities[1].ID)
					require.NoError(t, err)
				}
				require.NoError(t, err)
				time.Sleep(time.Second)
				require.Zero(t, framedStreams(t, c, c.Nodes[0]))

				_, want := stayed.Put(ctx, []byte("k"), nil)
				_, got := moved.Put(ctx, []byte("k"), nil)
				require.Equal(t, what == "activity", got == nil, got)
				require.IsType(t, want, got)
			})
		})
	}
}

func TestRateLimitsApplyToFrames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		name := c.Keyspace(t).Name()
		ks := c.User(t, "ann", client.Grant{Permission: client.PermissionWrite, Keyspace: name}).Keyspace(name)
		_, err := c.DB.Auth().SetLimits(t.Context(), "ann", client.UserLimits{RequestsPerSecond: 5})
		require.NoError(t, err)
		move(t, c, c.Nodes[0], ks)

		began := time.Now()
		for range 30 {
			put(t, ks, "v")
		}
		require.Greater(t, time.Since(began), 4*time.Second)
		require.Equal(t, 1, framedStreams(t, c, c.Nodes[0]))
	})
}

// The only node stops, so no retry could make up for a lost answer.
func TestAStoppingNodeAnswersOnTheSideConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		n, ks := c.Nodes[0], c.Keyspace(t)
		move(t, c, n, ks)
		n.SetSyncDelay(200500 * time.Microsecond) // it ends between two looks of the stopping node
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() {
			time.Sleep(50 * time.Millisecond)
			assert.NoError(t, n.Stop(context.Background()))
		})
		put(t, ks, "last")
	})
}

func TestADrainedNodeAnswersOnTheSideConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ks := c.Keyspace(t)
		n := leaseholder(t, c, ks)
		move(t, c, n, ks)
		drained := make(chan error, 1)
		go func() { drained <- c.DB.DrainNode(t.Context(), client.StoreID(n.StoreID())) }()
		for len(drained) == 0 {
			began := time.Now()
			put(t, ks, "v")
			require.Less(t, time.Since(began), 500*time.Millisecond)
		}
		require.NoError(t, <-drained)
	})
}

func TestSideConnectionsUseTheClientsTLS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		n, name := c.Nodes[0], c.Keyspace(t).Name()
		token := c.Token(t, "ann", client.Grant{Permission: client.PermissionWrite, Keyspace: name})
		ca, err := os.ReadFile(c.CA())
		require.NoError(t, err)

		named := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "node.locus.internal"}
		require.True(t, named.RootCAs.AppendCertsFromPEM(ca))
		named.VerifyConnection = func(s tls.ConnectionState) error {
			assert.Equal(t, named.ServerName, s.ServerName)
			return nil
		}
		move(t, c, n, open(t, c, client.Options{TLS: named, Token: client.StaticToken(token)}).Keyspace(name))

		// The certificate is renewed before it expires. The next stream has the new one, and so has its side connection.
		files, err := c.Certificate("ann", time.Minute)
		require.NoError(t, err)
		ks := open(t, c, client.Options{TLSFiles: files}).Keyspace(name)
		move(t, c, n, ks)
		renewed, err := c.Certificate("ann", time.Hour)
		require.NoError(t, err)
		require.NoError(t, os.Rename(renewed.Cert, files.Cert))
		require.NoError(t, os.Rename(renewed.Key, files.Key))
		time.Sleep(2 * time.Minute)
		move(t, c, n, ks)
	})
}

func TestFaultsActOnSideConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ks := c.Keyspace(t)
		n := leaseholder(t, c, ks)
		timed := func() time.Duration {
			began := time.Now()
			put(t, ks, "v")
			return time.Since(began)
		}
		move(t, c, n, ks)
		require.Equal(t, 3, framedStreams(t, c, n), "the client's stream and two for Raft")

		link := c.ClientLink(n)
		link.Delay(20 * time.Millisecond)
		require.Equal(t, 42*time.Millisecond, timed())
		link.Delay(time.Millisecond)

		link.Cut()
		time.AfterFunc(300*time.Millisecond, link.Heal)
		require.GreaterOrEqual(t, timed(), 300*time.Millisecond)

		c.Partition(n)
		time.AfterFunc(300*time.Millisecond, c.Heal)
		require.GreaterOrEqual(t, timed(), 300*time.Millisecond)

		link.Drop()
		time.Sleep(10 * time.Millisecond)
		require.Equal(t, 2, framedStreams(t, c, n))
		move(t, c, n, ks)

		n.Crash()
		require.Less(t, timed(), 5*time.Second)
		require.NoError(t, n.Restart(t.Context()))
	})
}
