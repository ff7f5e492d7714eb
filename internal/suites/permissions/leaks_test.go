//go:build integration

package permissions

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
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
)

const patience, poll = 2 * time.Minute, 5 * time.Millisecond

// everything prints all that an error has, also in fields that its text leaves out.
func everything(err error) string { return fmt.Sprintf("%v %v", err, api.ToProto(err)) }

func TestU15ErrorsOfCallsRevealNoData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{}, "a/1", "b/1")
		db := c.User(t, unique("analyst"), execute(ks.Name(), "", "bump")...)
		bump := client.NewFunc[int, int]("bump")
		for _, target := range []func(*client.Keyspace) client.Target{
			func(k *client.Keyspace) client.Target { return k.Key([]byte("a/1")) },
			func(k *client.Keyspace) client.Target { return k.Keys([]byte("a/1"), []byte("b/1")) },
		} {
			for arg := -4; arg < 0; arg++ {
				_, err := bump.Call(t.Context(), target(ks), arg)
				require.Contains(t, everything(err), secret, "an administrator sees the details")
				_, err = bump.Call(t.Context(), target(db.Keyspace(ks.Name())), arg)
				require.Error(t, err)
				require.NotContains(t, everything(err), secret)
			}
		}
		key := db.Keyspace(ks.Name()).Key([]byte("a/1"))
		_, err := bump.Call(t.Context(), key, -1)
		var failed *client.FunctionError
		require.ErrorAs(t, err, &failed)
		require.Equal(t, int64(7), failed.Code)
		n, err := bump.Call(t.Context(), key, 0)
		require.NoError(t, err)
		require.Equal(t, len(secret), n)
		_, err = client.NewFunc[string, string]("bump", client.Raw).Call(t.Context(), key, "")
		require.ErrorContains(t, err, "takes codec json", "a mistake that depends on no data is explained")
	})
}

func TestU15ProceduresHideWhatTheyReadElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{}).Name()
		if err := c.DB.CreateKeyspace(t.Context(), "vault", client.KeyspaceOptions{}); !errors.As(err, new(*client.KeyspaceExistsError)) {
			require.NoError(t, err)
		}
		_, err := c.DB.Keyspace("vault").Put(t.Context(), []byte("k"), []byte(secret))
		require.NoError(t, err)
		name := unique("app")
		home := c.User(t, name, append(execute(ks, "", "peek"), grant("read", ks, ""))...).Keyspace(ks).Home([]byte("a/1"))
		_, err = client.NewFunc[int, int]("peek").Call(t.Context(), home, 0)
		require.ErrorAs(t, err, new(*client.FunctionError))
		require.NotContains(t, everything(err), secret)

		// A run that stays at home stores its error, which a retry gets even after the user may read the data.
		other := unique("app")
		db := c.User(t, other, execute("vault", "", "peek")...)
		id, err := db.NewRequestID(t.Context())
		require.NoError(t, err)
		for range 2 {
			_, err = client.NewFunc[int, int]("peek").Call(t.Context(), db.Keyspace("vault").Home([]byte("k")), 0, client.WithRequestID(id))
			require.ErrorAs(t, err, new(*client.FunctionError))
			require.NotContains(t, everything(err), secret)
			_, err = c.DB.Auth().Grant(t.Context(), other, grant("read", "vault", ""))
			require.NoError(t, err)
		}

		_, err = c.DB.Auth().Grant(t.Context(), name, grant("read", "vault", ""))
		require.NoError(t, err)
		_, err = client.NewFunc[int, int]("peek").Call(t.Context(), home, 0)
		require.ErrorContains(t, err, secret)
	})
}

func TestU15RunsRevealOnlyTheirResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("b/")}}, "a/"+secret, "b/"+secret, "c/"+secret)
		name := unique("analyst")
		db := c.User(t, name, execute(ks.Name(), "", "rows", "lengths")...)
		all := db.Keyspace(ks.Name()).All()
		n, err := client.NewRangeFunc[int, int]("rows").Run(t.Context(), all, 0)
		require.NoError(t, err)
		require.Equal(t, 3, n)
		var lengths []int
		for n, err := range client.NewRangeFunc[int, int]("lengths").Stream(t.Context(), all, 0) {
			require.NoError(t, err)
			lengths = append(lengths, n)
		}
		require.Equal(t, []int{6, 6, 6}, lengths)

		conn := dial(t, c, 0).as(c.Token(t, name))
		span := api.SpanToProto(layoutOf(t, conn, ks.Name()).All())
		for _, req := range []*pb.RunRequest{
			{Function: "rows", Argument: []byte("0")}, {Function: "rows", Argument: []byte("-1")}, {Function: "lengths", Argument: []byte("0"), Stream: true},
		} {
			req.Span, req.Codec = span, pb.Codec_JSON
			s, err := pb.NewLocusClient(conn).Run(conn.context(t.Context()), req)
			require.NoError(t, err)
			for m, err := s.Recv(); err != io.EOF; m, err = s.Recv() {
				require.NoError(t, err)
				require.NotContains(t, m.String(), secret)
				require.Nil(t, m.Covered)
				require.Empty(t, m.Continuation)
				require.Zero(t, m.Progress.GetRecords()+m.Progress.GetBytes())
			}
		}
	})
}

func TestGrantFixesSpanAndArgument(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{}, "a/1", "a/2", "b/1").Name()
		fixed := client.Grant{Permission: "execute", Function: "rows", Keyspace: ks, Prefix: []byte("a/"), Exact: true, Argument: []byte(" 0")}
		onlyZero := client.Grant{Permission: "execute", Function: "bump", Keyspace: ks, Argument: []byte("0")}
		db := c.User(t, unique("analyst"), fixed, onlyZero)
		k, rows := db.Keyspace(ks), client.NewRangeFunc[int, int]("rows")
		n, err := rows.Run(t.Context(), k.Prefix([]byte("a/")), 0)
		require.NoError(t, err)
		require.Equal(t, 2, n)
		for _, span := range []client.Span{k.Prefix([]byte("a/1")), k.Span([]byte("a/"), []byte("a/2")), k.Prefix([]byte("a/")).After([]byte("a/1")), k.All()} {
			_, err = rows.Run(t.Context(), span, 0)
			requireDenied(t, err, "execute")
		}
		_, err = rows.Run(t.Context(), k.Prefix([]byte("a/")), 1)
		require.ErrorContains(t, err, `it has only execute of function "rows" on prefix "a/"`)
		_, err = client.NewFunc[int, int]("bump").Call(t.Context(), k.Key([]byte("a/1")), 1)
		requireDenied(t, err, "execute")
		_, err = db.CreateTrigger(t.Context(), unique("trigger"), client.Trigger{On: k.All(), Run: "bump"})
		requireDenied(t, err, "execute") // its arguments are the changes
	})
}

func TestOnlyTheActiveVersionIsApproved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks, name := grouped(t, c, client.KeyspaceOptions{}).Name(), unique("f")
		for _, file := range []string{"fieldsum", "fixedsum"} {
			_, err := c.DB.RegisterFunction(t.Context(), name, guest(t, file))
			require.NoError(t, err)
		}
		all := c.User(t, unique("analyst"), execute(ks, "", name)...).Keyspace(ks).All()
		_, err := client.NewRangeFunc[[]byte, []byte](name, client.Raw, client.Version(1)).Run(t.Context(), all, nil)
		requireDenied(t, err, "read")
		_, err = client.NewRangeFunc[[]byte, []byte](name, client.Raw, client.Version(2)).Run(t.Context(), all, nil)
		require.NotErrorIs(t, err, client.ErrPermission)
	})
}

// The user of an AsCaller procedure may read and write its home, which is enough to choose the version of a function.
func TestU26ACallerCannotChooseAVersionWithoutAsCaller(t *testing.T) {
	t.Parallel()
	asCaller, err := os.ReadFile("../../../udf/wasm/testdata/tickets_c.wasm")
	require.NoError(t, err)
	unchecked := bytes.Replace(asCaller, []byte("as-caller\n"), []byte("sends any\n"), 1)
	synctest.Test(t, func(t *testing.T) {
		c, ctx := cluster(t), t.Context()
		ks := grouped(t, c, client.KeyspaceOptions{}).Name()
		db := c.User(t, unique("tenant"), append(execute(ks, "a/", "reserve"), grant("read", ks, "a/"), grant("write", ks, "a/"))...)
		choose := func(version uint32) []error {
			f, home := client.NewFunc[[]byte, []byte]("reserve", client.Raw, client.Version(version)), db.Keyspace(ks).Home([]byte("a/1"))
			_, called := f.Call(ctx, home, nil)
			_, deferred := f.Later(ctx, home, nil, client.Delay(time.Hour))
			_, applied := f.Apply(ctx, db.Keyspace(ks).Prefix([]byte("a/")), nil)
			return []error{called, deferred, applied}
		}
		for _, module := range [][]byte{unchecked, asCaller} {
			_, err := c.DB.RegisterFunction(ctx, "reserve", module)
			require.NoError(t, err)
		}
		for _, err := range choose(1) {
			assert.ErrorContains(t, err, "AsCaller")
		}
		_, err := c.DB.RegisterFunction(ctx, "reserve", append(asCaller, 0, 2, 1, 'x')) // an empty custom section
		require.NoError(t, err)
		require.NoError(t, errors.Join(choose(2)[1:]...))
	})
}

func TestU11PrefixesInHashKeyspaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 2}, "a/1", "ab/1", "b/1").Name()
		k := c.User(t, unique("reader"), grant("read", ks, "a")).Keyspace(ks)
		_, err := k.Get(t.Context(), []byte("ab/1"))
		require.NoError(t, err)
		_, err = k.Get(t.Context(), []byte("b/1"))
		requireDenied(t, err, "read")
		scan := func(span client.Span) (n int, err error) {
			for _, err := range k.Scan(t.Context(), span) {
				n++
				if err != nil {
					return n - 1, err
				}
			}
			return n, nil
		}
		n, err := scan(k.Prefix([]byte("a/")))
		require.NoError(t, err)
		require.Equal(t, 1, n)
		n, err = scan(k.All())
		requireDenied(t, err, "read")
		require.Zero(t, n)
	})
}

func TestJobsRevealNoKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{}, "a/"+secret).Name()
		db := c.User(t, unique("operator"), execute(ks, "", "bump")...)
		job, err := client.NewFunc[int, int]("bump").Apply(t.Context(), db.Keyspace(ks).All(), -1)
		require.NoError(t, err)
		err = job.Wait(t.Context())
		require.Error(t, err)
		status, statusErr := job.Status(t.Context())
		require.NoError(t, statusErr)
		require.Equal(t, client.JobPaused, status.State)
		require.NotContains(t, fmt.Sprintf("%s %s %v", everything(err), status.Key, status), secret)
		require.ErrorContains(t, c.DB.Job(job.ID()).Wait(t.Context()), secret)

		own, err := db.Jobs(t.Context())
		require.NoError(t, err)
		require.Len(t, own, 1)
		others, err := c.User(t, unique("reader"), grant("read", ks, "")).Jobs(t.Context())
		require.NoError(t, err)
		require.Empty(t, others)
		require.NoError(t, job.Cancel(t.Context()))
	})
}

func TestTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{}, "a/1").Name()
		db := c.User(t, unique("app"), execute(ks, "a/", "bump")...)
		other := c.User(t, unique("other"), append(execute(ks, "", "square"), grant("read", ks, ""), grant("write", ks, ""))...)
		bump, key := client.NewFunc[int, int]("bump"), db.Keyspace(ks).Key([]byte("a/1"))

		ticket, err := bump.Later(t.Context(), key, 0)
		require.NoError(t, err)
		n, err := ticket.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, len(secret), n)
		_, err = bump.Ticket(other, ticket.ID()).Wait(t.Context())
		requireDenied(t, err, "execute")

		ticket, err = bump.Later(t.Context(), key, 0, client.Delay(time.Hour))
		require.NoError(t, err)
		_, err = bump.Ticket(other, ticket.ID()).Cancel(t.Context())
		requireDenied(t, err, "execute")
		for task, err := range other.Keyspace(ks).Tasks(t.Context(), false) {
			require.Failf(t, "another user's task is listed", "%v %v", task, err)
		}
		canceled, err := ticket.Cancel(t.Context())
		require.NoError(t, err)
		require.True(t, canceled, "the refused request had no effect")
	})
}

func TestHotKeysNeedRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{}, "a/1", "b/"+secret)
		db := c.User(t, unique("reader"), grant("read", ks.Name(), "a/"))
		require.EventuallyWithT(t, func(e *assert.CollectT) {
			for i := range 200 {
				_, err := ks.Get(t.Context(), []byte([]string{"a/1", "b/" + secret}[i%2]))
				require.NoError(e, err)
			}
			all, err := c.DB.HotKeys(t.Context(), ks.Name())
			require.NoError(e, err)
			require.Len(e, all.Busiest, 2)
			own, err := db.HotKeys(t.Context(), ks.Name())
			require.NoError(e, err)
			require.Len(e, own.Busiest, 1)
			require.Equal(e, "a/1", string(own.Busiest[0].Key))
		}, patience, poll)
	})
}

// A bulk write carries further records beside the one that routes it.
func TestBulkWritesAreCheckedRecordByRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{})
		w := c.User(t, unique("writer"), grant("write", ks.Name(), "a")).Keyspace(ks.Name()).BulkWriter(t.Context(), client.BulkOptions{})
		for i := range 200 {
			_ = w.Put(fmt.Appendf(nil, "%c%d", "ab"[i/100], i), nil) // Close returns the error
		}
		requireDenied(t, w.Close(), "write")
		for item, err := range ks.Scan(t.Context(), ks.Prefix([]byte("b"))) {
			require.Failf(t, "a record was written without permission", "%s %v", item.Key, err)
		}
	})
}

func TestNodeCertificateIsAdministrator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs(), TLSFiles: client.TLSFiles(c.Nodes[0].Options.TLS)})
		require.NoError(t, err)
		defer db.Close()
		p, err := db.Auth().Policy(t.Context())
		require.NoError(t, err)
		require.True(t, p.Enabled)

		// With a token, the certificate lends nothing.
		db, err = client.Open(simnet.Context(t), client.Options{
			Addrs: c.Addrs(), TLSFiles: client.TLSFiles(c.Nodes[0].Options.TLS), Token: client.StaticToken(c.Token(t, unique("nobody"))),
		})
		require.NoError(t, err)
		defer db.Close()
		_, err = db.Auth().Policy(t.Context())
		requireDenied(t, err, "admin")
	})
}

// BenchmarkGet compares gets without permissions with those of a user with 100 grants.
func BenchmarkGet(b *testing.B) {
	c := locustest.New(b, locustest.Permissions())
	ks := grouped(b, c, client.KeyspaceOptions{}, "50/key").Name()
	var grants []client.Grant
	for i := range 100 {
		grants = append(grants, grant("read", ks, fmt.Sprint(i, "/")))
	}
	restricted := c.User(b, "reader", grants...)
	run := func(name string, db *client.DB) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			b.SetParallelism(32)
			b.RunParallel(func(p *testing.PB) {
				for k := db.Keyspace(ks); p.Next(); {
					if _, err := k.Get(b.Context(), []byte("50/key")); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
	}
	for range 5 { // in turns, so that a change in the machine's load affects both
		_, err := c.DB.Auth().Disable(b.Context())
		require.NoError(b, err)
		run("permissions=off", c.DB)
		_, err = c.DB.Auth().Enable(b.Context(), locustest.Admin)
		require.NoError(b, err)
		run("permissions=100", restricted)
	}
}
