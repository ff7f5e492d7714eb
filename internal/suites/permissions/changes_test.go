//go:build integration

package permissions

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	pb "github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

func TestU10RevocationEndsWatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		for what, revoke := range map[string]func(user string, g client.Grant) (client.AuthChange, error){
			"grant": func(user string, g client.Grant) (client.AuthChange, error) {
				return c.DB.Auth().Revoke(t.Context(), user, g)
			},
			"user": func(user string, _ client.Grant) (client.AuthChange, error) {
				return c.DB.Auth().RemoveUser(t.Context(), user)
			},
		} {
			ks, user := grouped(t, c, client.KeyspaceOptions{}), unique("watcher")
			k := c.User(t, user, grant("read", ks.Name(), "")).Keyspace(ks.Name())
			w, err := k.Watch(t.Context(), k.All())
			require.NoError(t, err)
			_, err = ks.Put(t.Context(), []byte("before"), nil)
			require.NoError(t, err)
			for change, err := range w.Changes() {
				if err != nil {
					require.ErrorIs(t, err, client.ErrPermission, what)
					break
				}
				require.Equal(t, "before", string(change.Key), what)
				done, err := revoke(user, grant("read", ks.Name(), ""))
				require.NoError(t, err)
				require.Empty(t, done.Pending)
				_, err = ks.Put(t.Context(), []byte("after"), nil)
				require.NoError(t, err)
			}
			w.Close()
		}
	})
}

// A request for changes is checked when it arrives, and then waits on the node.
func TestU10RevocationEndsWaitingRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks, user := grouped(t, c, client.KeyspaceOptions{}).Name(), unique("watcher")
		conn := dial(t, c, 0).as(c.Token(t, user, grant("read", ks, "")))
		s, err := pb.NewLocusClient(conn).Batch(conn.context(t.Context()))
		require.NoError(t, err)
		ping := &pb.BatchRequest{Requests: []*pb.Request{{Op: &pb.Request_ClockAt{ClockAt: &pb.ClockRequest{}}}}}
		answers := func() error {
			_ = s.Send(ping) // Recv returns the reason
			_, err := s.Recv()
			return err
		}
		require.NoError(t, answers())
		_, err = c.DB.Auth().Grant(t.Context(), user, grant("write", ks, ""))
		require.NoError(t, err)
		require.NoError(t, answers(), "a further grant ends no stream")
		_, err = c.DB.Auth().Revoke(t.Context(), user, grant("read", ks, ""))
		require.NoError(t, err)
		require.Error(t, answers())
	})
}

func TestU10ClientsGoOnWithNewTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks, user := grouped(t, c, client.KeyspaceOptions{}), unique("app")
		c.Token(t, user, execute(ks.Name(), "", "bump")...)
		create := func() *client.CreatedToken {
			token, err := c.DB.Auth().CreateToken(t.Context(), user, 0)
			require.NoError(t, err)
			return &token
		}
		var current atomic.Pointer[client.CreatedToken]
		current.Store(create())
		db, err := client.Open(simnet.Context(t), client.Options{
			Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Timeout: patience,
			Token: func(context.Context) (string, error) { return current.Load().Secret, nil },
		})
		require.NoError(t, err)
		defer db.Close()

		var calls atomic.Int64
		var stop atomic.Bool
		var callers sync.WaitGroup
		key := db.Keyspace(ks.Name()).Key([]byte("k"))
		for range 8 {
			callers.Go(func() {
				for !stop.Load() {
					_, err := client.NewFunc[int, int]("bump").Call(t.Context(), key, 1)
					assert.NoError(t, err)
					calls.Add(1)
				}
			})
		}
		for range 5 {
			seen := calls.Load()
			require.Eventually(t, func() bool { return calls.Load() > seen+16 }, patience, poll)
			_, err := c.DB.Auth().RevokeToken(t.Context(), current.Swap(create()).ID)
			require.NoError(t, err)
		}
		stop.Store(true)
		callers.Wait()
		item, err := ks.Get(t.Context(), []byte("k"))
		require.NoError(t, err)
		require.Len(t, item.Value, int(calls.Load()), "each call took effect once")

		_, err = c.DB.Auth().RevokeToken(t.Context(), current.Load().ID)
		require.NoError(t, err)
		_, err = client.NewFunc[int, int]("bump").Call(t.Context(), key, 1)
		require.ErrorAs(t, err, new(*client.AuthenticationError))
	})
}

func TestU10StreamsEndWhenTokensExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		user := unique("app")
		c.Token(t, user)
		token, err := c.DB.Auth().CreateToken(t.Context(), user, 2*time.Second)
		require.NoError(t, err)
		conn := dial(t, c, 0).as(token.Secret)
		ctx, cancel := context.WithTimeout(conn.context(t.Context()), patience)
		defer cancel()
		s, err := pb.NewLocusClient(conn).Batch(ctx)
		require.NoError(t, err)
		_, err = s.Recv()
		require.Error(t, err)
		require.NoError(t, ctx.Err())
		require.EventuallyWithT(t, func(e *assert.CollectT) {
			_, err = conn.do(t.Context(), &pb.Request{})
			require.ErrorAs(e, err, new(*client.AuthenticationError))
		}, patience, poll)
	})
}

// A connection keeps the certificate with which it was opened, so the node has to close it.
func TestU10ConnectionsEndWithTheirCertificates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks, user := grouped(t, c, client.KeyspaceOptions{}, "k").Name(), unique("app")
		c.Token(t, user, grant("read", ks, ""))
		db, connections := openWithRenewal(t, c, user)
		require.Eventually(t, func() bool {
			_, err := db.Keyspace(ks).Get(t.Context(), []byte("k"))
			// Each node can have a connection and a side connection at first, so one was opened again.
			return !assert.NoError(t, err) || connections.Load() > int64(2*len(c.Nodes))
		}, patience, 50*time.Millisecond)
	})
}

// openWithRenewal returns a client that presents a new, short-lived certificate with each connection.
func openWithRenewal(t *testing.T, c *locustest.Cluster, user string) (db *client.DB, connections *atomic.Int64) {
	connections = new(atomic.Int64)
	config := &tls.Config{RootCAs: rootsOf(t, c), GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		connections.Add(1)
		files, err := c.Certificate(user, 3*time.Second)
		if err != nil {
			return nil, err
		}
		pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		return &pair, err
	}}
	db, err := client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs(), TLS: config, DirectOnly: true, Timeout: patience})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db, connections
}

func TestRateLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks, user := grouped(t, c, client.KeyspaceOptions{}, "k").Name(), unique("app")
		conn := dial(t, c, 0).as(c.Token(t, user, grant("read", ks, "")))
		_, err := c.DB.Auth().SetLimits(t.Context(), user, client.UserLimits{RequestsPerSecond: 2})
		require.NoError(t, err)
		get := &pb.Request{Op: &pb.Request_Get{Get: &pb.GetRequest{Key: layoutOf(t, conn, ks).Encode([]byte("k"))}}}
		var limited *client.RateLimitError
		require.Eventually(t, func() bool { _, err := conn.do(t.Context(), get); return errors.As(err, &limited) }, patience, time.Millisecond)
		require.Equal(t, client.RateLimitError{User: user, Resource: "requests", Limit: 2, RetryAfter: limited.RetryAfter}, *limited)
		require.Positive(t, limited.RetryAfter)

		k := c.User(t, user).Keyspace(ks)
		for range 4 {
			_, err = k.Get(t.Context(), []byte("k"))
			require.NoError(t, err, "the Go client waits for its turn")
		}
	})
}

func TestFuelLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		ks := grouped(t, c, client.KeyspaceOptions{}, "k").Name()
		for _, name := range []string{"square", "transfer", "fixedsum"} {
			_, err := c.DB.RegisterFunction(t.Context(), name, guest(t, name))
			require.NoError(t, err)
		}
		for name, use := range map[string]func(context.Context, *client.DB) error{
			"square": func(ctx context.Context, db *client.DB) error {
				_, err := client.NewFunc[int, int]("square").Call(ctx, db, 3)
				return err
			},
			"transfer": func(ctx context.Context, db *client.DB) error { // it fails, which costs fuel too
				_, err := client.NewFunc[string, string]("transfer", client.Raw).Call(ctx, db.Keyspace(ks).Key([]byte("k")), "")
				return err
			},
			"fixedsum": func(ctx context.Context, db *client.DB) error {
				_, err := client.NewRangeFunc[int, json.RawMessage]("fixedsum").Run(ctx, db.Keyspace(ks).All(), 0)
				return err
			},
		} {
			db := c.User(t, name, append(execute(ks, "", name), grant("read", ks, ""))...)
			_, err := c.DB.Auth().SetLimits(t.Context(), name, client.UserLimits{FuelPerSecond: 1})
			require.NoError(t, err)
			require.NotErrorAs(t, use(t.Context(), db), new(*client.RateLimitError), name)
			var limited *client.RateLimitError
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			require.ErrorAs(t, use(ctx, db), &limited, name)
			cancel()
			require.Equal(t, "fuel", limited.Resource)
			_, err = db.Keyspace(ks).Get(t.Context(), []byte("k"))
			require.NoError(t, err, "other requests need no fuel")
		}
	})
}

// auditEvent is a line of the audit log.
type auditEvent struct {
	Time                      time.Time
	User, Credential, Address string
	Action, Keyspace, Object  string
	Outcome, Reason           string
	Count                     uint64
	Reported                  bool
}

func TestAuditLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "audit")
		c := locustest.New(t, locustest.Permissions(), locustest.Configure(func(_ int, o *server.Options) { o.AuditLog = file }))
		ks := grouped(t, c, client.KeyspaceOptions{}, "k").Name()
		token := c.Token(t, "alice", grant("read", ks, "a/"))
		_, err := c.User(t, "alice").Keyspace(ks).Put(t.Context(), []byte("k"), []byte(secret))
		requireDenied(t, err, "write")
		_, err = dial(t, c, 0).as("locus_"+secret).do(t.Context(), &pb.Request{})
		require.ErrorIs(t, err, client.ErrPermission)
		_, err = c.DB.Auth().RevokeToken(t.Context(), token)
		require.Error(t, err)
		_, err = c.DB.RegisterModule(t.Context(), nil)
		require.Error(t, err)
		require.NoError(t, c.Nodes[0].Stop(t.Context()))

		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NotContains(t, string(text), secret)
		require.NotContains(t, string(text), token)
		var events []auditEvent
		for line := range strings.Lines(string(text)) {
			var e auditEvent
			require.NoError(t, json.Unmarshal([]byte(line), &e))
			if e.Outcome == "counted" {
				continue
			}
			require.True(t, !e.Time.IsZero() && e.Credential != "" && strings.HasPrefix(e.Address, "127.0.0.1:"), line)
			e.Time = time.Time{}
			e.Credential = ""
			e.Address = ""
			events = append(events, e)
		}
		require.Subset(t, events, []auditEvent{
			{User: "root", Action: "CreateKeyspace", Keyspace: ks, Outcome: "started"},
			{User: "root", Action: "CreateKeyspace", Keyspace: ks, Outcome: "succeeded"},
			{User: "root", Action: "Change", Object: `create user "alice"; grant read on prefix "a/" of keyspace "` + ks + `" to "alice"`, Outcome: "succeeded"},
			{User: "root", Action: "Change", Object: `create token ` + api.HashToken(token).ID() + ` for "alice"`, Outcome: "succeeded"},
			{
				User: "root", Action: "RegisterModule", Object: fmt.Sprintf("hash=%x inactive=false", sha256.Sum256(nil)),
				Outcome: "failed", Reason: "the module was refused: it is empty",
			},
			{User: "alice", Action: "write", Keyspace: ks, Outcome: "refused", Reason: `needs write on keyspace "` + ks + `"`},
			{Action: "Batch", Outcome: "refused", Reason: "authentication failed: the token is not valid: it has been revoked, has expired, or belongs to another cluster"},
		})
	})
}
