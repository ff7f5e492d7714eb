//go:build integration

package permissions

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	pb "github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/bench/salesapp"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/rewind"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func readVault(_ context.Context, tx txn.Reader, _ string) (int, error) {
	v, _, err := tx.Get("vault", []byte(secret))
	return len(v), err
}

var auditFunctions = []udf.Function{
	udf.View("view", readVault, udf.Keyspaces("vault")),
	udf.Procedure("fetch", func(ctx context.Context, tx txn.Tx, s string) (int, error) { return readVault(ctx, tx, s) }, udf.Keyspaces("vault")),
	udf.ReadWrite("idle", func(context.Context, udf.Tx, any) (int, error) { return 0, nil }),
	udf.ReadWrite("post", func(_ context.Context, tx udf.Tx, s string) (int, error) {
		return 0, udf.Send(tx, "vault", []byte(secret), "idle", s)
	}, udf.Sends("idle")),
}

// auditedCluster returns a cluster, and a function that stops it and returns its audit logs without times and addresses.
func auditedCluster(t *testing.T, options ...locustest.Option) (*locustest.Cluster, func() []auditEvent) {
	dir := t.TempDir()
	c := locustest.New(t, append(options, locustest.Functions(auditFunctions...), locustest.Configure(func(i int, o *server.Options) {
		o.AuditLog = filepath.Join(dir, strconv.Itoa(i))
		o.HTTPListen = "127.0.0.1:0"
		o.RedisListen = "127.0.0.1:0"
		o.RedisKeyspace = "vault"
	}))...)
	return c, func() (events []auditEvent) {
		for _, n := range c.Nodes {
			require.NoError(t, n.Stop(t.Context()))
			text, err := os.ReadFile(n.Options.AuditLog)
			require.NoError(t, err)
			require.NotContains(t, string(text), secret)
			for line := range strings.Lines(string(text)) {
				var e auditEvent
				require.NoError(t, json.Unmarshal([]byte(line), &e))
				e.Time = time.Time{}
				e.Credential = ""
				e.Address = ""
				events = append(events, e)
			}
		}
		return events
	}
}

func errOf[T any](_ T, err error) error { return err }

func firstErr[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		return err
	}
	return nil
}

// converse sends text to a frontend, and reads until a line begins with want.
func converse(t *testing.T, c *locustest.Cluster, addr, text, want string) error {
	conn, err := c.Dial(t.Context(), addr)
	require.NoError(t, err)
	defer conn.Close()
	if addr == c.Nodes[0].RedisAddr() { // HTTP has no TLS on loopback
		conn = tls.Client(conn, &tls.Config{RootCAs: rootsOf(t, c), ServerName: "127.0.0.1"})
	}
	require.NoError(t, errors.Join(conn.SetDeadline(time.Now().Add(10*time.Second)), errOf(conn.Write([]byte(text)))))
	var got []string
	for lines := bufio.NewScanner(conn); lines.Scan(); got = append(got, lines.Text()) {
		if strings.HasPrefix(lines.Text(), want) {
			return nil
		}
	}
	return fmt.Errorf("the response is %q", got)
}

// TestEveryAccessIsCounted takes each path to an audited keyspace as another user.
func TestEveryAccessIsCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, stop := auditedCluster(t, locustest.Nodes(3), locustest.Permissions())
		ctx := t.Context()
		key := []byte(secret)
		value := []byte(`{"id":"` + secret + `"}`)
		for _, name := range []string{"vault", "vault-indexes", "open", "results"} {
			o := client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}, Audited: name == "vault"}
			require.NoError(t, c.DB.CreateKeyspace(ctx, name, o))
			require.NoError(t, errOf(c.DB.Keyspace(name).Put(ctx, key, value)))
		}
		require.NoError(t, salesapp.Tickets.Deploy(ctx, c.DB, 1))
		require.NoError(t, c.DB.AlterKeyspace(ctx, salesapp.Name, client.KeyspaceChange{Audited: new(true)}))
		var (
			db          *client.DB
			vault, open *client.Keyspace
		)
		fn := func(name string) client.Func[string, int] { return client.NewFunc[string, int](name) }
		join := func() client.Query {
			return client.Query{Joins: []client.Join{{Span: vault.All(), As: "v", On: "id == v.key"}}, GroupBy: []string{"id"}}
		}
		commit := func(f func(*client.Tx)) error {
			return errOf(db.Transact(ctx, func(tx *client.Tx) error { tx.Put(open.Key(key), value); f(tx); return nil }))
		}
		get := func(path string) error {
			return converse(t, c, c.Nodes[0].HTTPAddr(), "GET "+path+" HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer "+c.Token(t, "http")+"\r\n\r\n", "HTTP/1.1 200")
		}
		paths := []struct {
			user, want string
			take       func() error
		}{
			{"get", "vault get", func() error { return errors.Join(errOf(vault.Get(ctx, key)), errOf(open.Get(ctx, key))) }},
			{"indexes", "vault-indexes get", func() error { return errOf(db.Keyspace("vault-indexes").Get(ctx, key)) }},
			{"put", "vault write", func() error { return errOf(vault.Put(ctx, key, value)) }},
			{"scan", "vault scan", func() error { return firstErr(vault.Scan(ctx, vault.All())) }},
			{"transaction", "vault transact", func() error { return commit(func(tx *client.Tx) { tx.Put(vault.Key(key), value) }) }},
			{"send", "vault transact_sends", func() error { return commit(func(tx *client.Tx) { fn("idle").Send(tx, vault.Key(key), secret) }) }},
			{"watch", "vault changes", func() error {
				w, err := vault.Watch(ctx, vault.All(), client.Existing())
				require.NoError(t, err)
				defer w.Close()
				return firstErr(w.Changes())
			}},
			{"query", "vault Run", func() error { return errOf(db.Query(ctx, vault.All(), client.Query{Aggregates: []string{"count()"}})) }},
			{"join", "vault QueryRows", func() error { return firstErr(db.QueryRows(ctx, open.All(), join())) }},
			{"pipeline", "vault job", func() error { return errOf(db.QueryInto(ctx, open.All(), join(), db.Keyspace("results"), "{id}")) }},
			{"call", "vault call", func() error { return errOf(fn("idle").Call(ctx, vault.Key(key), secret)) }},
			{"task", "vault task", func() error { return errOf(fn("idle").Later(ctx, vault.Key(key), secret)) }},
			{"procedure", "vault procedure_read", func() error { return errOf(fn("fetch").Call(ctx, open.Home(key), secret)) }},
			{"later", "vault procedure_read", func() error { return errOf(fn("fetch").Later(ctx, open.Home(key), secret)) }},
			{"view", "vault view_read", func() error { return errOf(fn("view").Call(ctx, open.Home(key), secret)) }},
			{"subscription", "vault view_read", func() error { return firstErr(fn("view").Subscribe(ctx, open.Home(key), secret)) }},
			{"app", salesapp.Name + " procedure_write", func() error { return errOf(salesapp.Tickets.Sell(ctx, db, salesapp.Sale{})) }},
			{"job", "vault job", func() error { return errOf(fn("idle").Apply(ctx, vault.All(), secret)) }},
			{"trigger", "vault job", func() error {
				return errOf(db.CreateTrigger(ctx, "t", client.Trigger{On: vault.Prefix(key), Run: "idle", Existing: true}))
			}},
			{"queue", "vault call", func() error {
				q, err := queue.Open(ctx, db, "vault", "q", queue.Options{})
				require.NoError(t, err)
				defer q.Close()
				return errOf(q.Enqueue(ctx, value))
			}},
			{"lock", "vault transact", func() error {
				lease, err := lock.NewMutex(vault, secret, lock.Options{}).Lock(ctx)
				require.NoError(t, err)
				return lease.Unlock(ctx)
			}},
			{"http", "vault get", func() error { return get("/v1/kv/vault?key=" + secret) }},
			{"redis", "vault get", func() error {
				return converse(t, c, c.Nodes[0].RedisAddr(), "AUTH "+c.Token(t, "redis")+"\r\nGET "+secret+"\r\n", "$")
			}},
		}
		grants := append(execute("*", "", "idle", "fetch", "view"), client.AppGrant("execute", salesapp.Name), grant("read", "*", ""), grant("write", "*", ""))
		for _, p := range paths {
			db = c.User(t, p.user, grants...)
			vault, open = db.Keyspace("vault"), db.Keyspace("open")
			assert.NoError(t, p.take(), p.user)
		}
		require.NoError(t, errOf(fn("post").Call(ctx, c.DB.Keyspace("open").Key(key), secret)))
		time.Sleep(5 * time.Second) // for jobs, tasks and messages

		counted := make(map[string][]string)
		for _, e := range stop() {
			if e.Outcome == "counted" {
				assert.NotEqual(t, "open", e.Keyspace)
				counted[e.User] = append(counted[e.User], e.Keyspace+" "+e.Action)
			}
		}
		for _, p := range paths {
			assert.Contains(t, counted[p.user], p.want, p.user)
		}
		assert.Contains(t, counted[locustest.Admin], "vault write")
		assert.Contains(t, counted["task"], "vault task_run")
		assert.Contains(t, counted["@for:"+locustest.Admin], "vault message")
	})
}

func TestAccessIsCountedWithoutUsers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, stop := auditedCluster(t)
		for _, audited := range []bool{false, true, true, false} {
			require.NoError(t, c.DB.AlterKeyspace(t.Context(), "default", client.KeyspaceChange{Audited: &audited}))
			require.NoError(t, errOf(c.DB.Keyspace("default").Put(t.Context(), []byte(secret), nil)))
		}
		require.Subset(t, stop(), []auditEvent{
			{User: "@127.0.0.1", Action: "write", Keyspace: "default", Outcome: "counted", Count: 2},
			{Action: "AlterKeyspace", Keyspace: "default", Object: "audited=false", Outcome: "succeeded"},
		})
	})
}

func TestWorkOfClientsIsLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, stop := auditedCluster(t, locustest.Permissions())
		ctx, db := t.Context(), c.DB
		for _, name := range []string{"early", "late"} {
			require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Audited: name == "early"}))
		}
		repo, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		info, err := backup.Create(ctx, db, repo, backup.CreateOptions{Init: true, Users: true})
		require.NoError(t, err)
		require.NoError(t, backup.Follow(ctx, db, repo, backup.FollowOptions{Once: true}))
		require.NoError(t, db.DropKeyspace(ctx, "early"))
		require.NoError(t, db.AlterKeyspace(ctx, "late", client.KeyspaceChange{Audited: new(true)}))
		require.NoError(t, errOf(backup.Restore(ctx, db, repo, info.ID, backup.RestoreOptions{Replace: true})))
		for _, name := range []string{"early", "late"} {
			k, err := db.Keyspace(name).Info(ctx)
			require.NoError(t, err)
			assert.True(t, k.Audited, name)
		}
		require.Error(t, errOf(rewind.Apply(ctx, db, rewind.Options{Keyspace: "late", At: 1})))

		spec, err := tables.ParseSpec([]byte(`{"key":["shop:integer","id:integer"],"indexes":[{"name":"age","fields":["age:integer"]}]}`))
		require.NoError(t, err)
		idle := c.User(t, "idle", grant("admin", "*", ""))
		for _, name := range []string{"people", "box:seats"} {
			table, err := tables.Open(name)
			require.NoError(t, err)
			require.NoError(t, tableclient.Create(ctx, db, table, spec))
			require.NoError(t, tableclient.Create(ctx, idle, table, spec))
			require.NoError(t, table.DropIndex(ctx, tableclient.Runner(db), "age"))
			require.NoError(t, tableclient.Drop(ctx, db, table))
		}
		require.NoError(t, salesapp.Tickets.Deploy(ctx, db, 1))
		require.NoError(t, salesapp.Tickets.Deploy(ctx, idle, 1))
		require.Error(t, errOf(db.DeleteSpan(ctx, db.Keyspace("late").All(), client.Where(secret+"("))))

		conn := dial(t, c, 0)
		node, asRoot := pb.NewLocusClient(conn), conn.as(c.Token(t, locustest.Admin)).context(ctx)
		require.NoError(t, errOf(node.Erase(asRoot, &pb.EraseRequest{EveryMs: new(int64)})))
		require.Error(t, errOf(node.Audit(asRoot, &pb.AuditRequest{Action: "DropKeyspace", Outcome: "succeeded"})))
		require.NoError(t, errOf(node.Audit(asRoot, &pb.AuditRequest{Action: "export", Outcome: "started", Object: strings.Repeat("x", 200) + secret})))

		var log strings.Builder
		for _, e := range stop() {
			assert.Equal(t, locustest.Admin, e.User, "what changes nothing is not logged: %v", e)
			fmt.Fprintf(&log, "%s %s reported=%t [%s] %s\n", e.Action, e.Outcome, e.Reported, e.Keyspace, e.Object)
		}
		for _, want := range []string{
			`backup started reported=true`, `backup succeeded reported=true`, `continuous_backup succeeded`, `rewind failed reported=true \[late\]`,
			`restore succeeded reported=true \[early,late\] ` + info.ID, `deploy succeeded reported=true`, `Erase succeeded .* every_ms=0`,
			`Hold counted reported=false`, `AdvanceBackup counted`, `GetPolicy counted`, `DropKeyspace succeeded .*\[people\]`,
			`ChangeTable succeeded reported=false .* people .*"age"`, `ChangeTable succeeded .* people .*"indexes":\[\]`,
			`ChangeTable succeeded .* box:seats .*"age"`, `ChangeTable succeeded .* box:seats dropped`, `RenameKeyspace succeeded .* to="late"`,
		} {
			assert.Regexp(t, "(?m)^"+want, log.String())
		}
	})
}
