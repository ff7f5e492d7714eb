package server

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/salesapp"
	"github.com/locuskv/locus/client"
	examples "github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// TestOpensOldAndRecentData is the short form of TestOpensReleased.
func TestOpensOldAndRecentData(t *testing.T) {
	t.Parallel()
	testOpens(t, "released/killed", "format18/fd907e0f")
}

// testOpens opens data directories from testdata, checks their contents, and upgrades them.
func testOpens(t *testing.T, directories ...string) {
	for _, how := range directories {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			today := time.Now()
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(today)) // the data must not be from the future
				ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
				defer cancel()
				dir := t.TempDir()
				unpack(t, filepath.Join("testdata", how+".tar.gz"), dir)
				o := testOptions(t, dir)
				registry, err := udf.NewRegistry(examples.All()...)
				require.NoError(t, err)
				o.Functions = registry
				n, err := start(onHost(ctx, t, o), o)
				require.NoError(t, err)
				db := openClient(t, []*node{n})

				require.Equal(t, string(unzip(t, filepath.Join("testdata", how+".records.gz"))), listing(t, db))
				area := client.NewFunc[int64, int64]("area")
				r, err := area.Call(ctx, db, 12)
				require.NoError(t, err)
				require.Equal(t, int64(144), r)
				f, err := db.DescribeFunction(ctx, "area")
				require.NoError(t, err)
				require.Len(t, f.Versions, 2)
				if strings.HasPrefix(how, "format22") {
					requireFormat22(ctx, t, db)
				}
				if strings.HasPrefix(how, "format21") {
					requireFormat21(ctx, t, db)
				}
				if strings.HasPrefix(how, "format20") {
					k, err := db.Keyspace("people").Info(ctx)
					require.NoError(t, err)
					require.True(t, k.Audited)
					status, err := db.Status(ctx)
					require.NoError(t, err)
					require.NotZero(t, status.Erasure.ErasedBefore)
					require.Equal(t, 365*24*time.Hour, status.Erasure.Every)
				}
				if strings.HasPrefix(how, "format19") {
					k, err := db.Keyspace("people-indexes").Info(ctx)
					require.NoError(t, err)
					status, err := db.Status(ctx)
					require.NoError(t, err)
					require.Equal(t, []any{[]string{"eu"}, "eu", true, "eu"}, []any{k.Regions(), k.LeaseRegion, k.Strict, status.SystemRules.LeaseRegion})
				}
				if strings.HasPrefix(how, "format18") {
					requireFormat18(ctx, t, db)
				}
				if strings.HasPrefix(how, "format17") {
					const count = `{"op":"table.count","table":"box:seats","index":"by-tag","equal":["acme","front"]}`
					n, err := client.NewFunc[string, string]("read", client.Raw).Call(ctx, db, count)
					require.NoError(t, err)
					require.Equal(t, "2", n)
				}
				if strings.HasPrefix(how, "format16") {
					requireFormat16(ctx, t, db)
				}
				if strings.HasPrefix(how, "format15") {
					requireFormat15(ctx, t, db)
				}
				if strings.HasPrefix(how, "format14") {
					requireFormat14(ctx, t, db)
				}
				if strings.HasPrefix(how, "format13") {
					requireFormat13(ctx, t, db)
				}
				if strings.HasPrefix(how, "format12") || strings.HasPrefix(how, "format11") {
					requireFormat11(ctx, t, db)
				}
				if strings.HasPrefix(how, "format10") {
					requireFormat10(ctx, t, db)
				}
				if strings.HasPrefix(how, "format9") {
					requireFormat9(ctx, t, db)
				}
				if strings.HasPrefix(how, "format8") {
					requireFormat8(ctx, t, db) // before the paused job resumes, which also adds to the sales
				}
				if strings.HasPrefix(how, "format") {
					requireFormat2(ctx, t, db)
				}
				if strings.HasPrefix(how, "format") && !strings.HasPrefix(how, "format2/") {
					requireFormat3(ctx, t, db)
				}
				if strings.HasPrefix(how, "format4") {
					requireFormat4(ctx, t, db)
				}
				if strings.HasPrefix(how, "format5") {
					requireFormat5(ctx, t, db)
				}
				if strings.HasPrefix(how, "format6") {
					requireFormat6(ctx, t, db, n)
				}
				if strings.HasPrefix(how, "format7") {
					requireFormat7(ctx, t, db, n)
				}

				_, err = db.Keyspace("carts").Put(ctx, []byte("ann/3"), []byte("fig"))
				require.NoError(t, err)
				want := listing(t, db)
				if !strings.HasPrefix(how, fmt.Sprintf("format%d/", version.Supported)) {
					require.Error(t, n.gate.Refuse(version.Supported), "a new program alone does not raise the version")
				}
				eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(ctx) == nil })
				eventually(t, "the latest version", func() bool { return n.gate.Refuse(version.Supported) == nil })
				require.NoError(t, n.Stop(ctx))
				again := startNode(t, testOptions(t, dir))
				require.NoError(t, again.gate.Need(version.Supported))
				require.Equal(t, want, listing(t, openClient(t, []*node{again})), "what was written since is there, too")
			})
		})
	}
}

// requireFormat22 checks the grant and the backup's position in the directory of cluster version 22.
func requireFormat22(ctx context.Context, t *testing.T, db *client.DB) {
	policy, err := db.Auth().Policy(ctx)
	require.NoError(t, err)
	require.True(t, policy.Users[0].Grants[0].Unconfined)

	eventually(t, "the position has no deadline", func() bool {
		report, err := db.Activities(ctx, client.ActivityFilter{Kind: client.ActivityHold})
		return err == nil && slices.ContainsFunc(report.Activities, func(a client.Activity) bool { return a.Until.IsZero() })
	})
}

// requireFormat21 checks the jobs with inline payloads in the directory of cluster version 21. One is ready, one
// delayed, and one in flight.
func requireFormat21(ctx context.Context, t *testing.T, db *client.DB) {
	q, err := queue.Open(ctx, db, "queues", "mail", queue.Options{VisibilityTimeout: time.Hour})
	require.NoError(t, err)
	defer q.Close()

	var payloads []string
	for range 3 {
		job, err := q.Claim(ctx)
		require.NoError(t, err)
		payloads = append(payloads, string(job.Payload))
	}
	require.ElementsMatch(t, []string{"claimed", "delayed", "ready"}, payloads)
}

// requireFormat16 checks that the query and the window in the directory of cluster version 16 still compare times by value.
func requireFormat16(ctx context.Context, t *testing.T, db *client.DB) {
	require.Less(t, len(valuesOf(t, db.Keyspace("early"))), 100)
	require.NoError(t, db.Job("early").Resume(ctx))
	require.NoError(t, db.Job("early").Wait(ctx))
	require.Len(t, valuesOf(t, db.Keyspace("early")), 100)

	events, _ := tables.Open("events")
	row, err := events.NewRow([]byte(`{"id":101,"at":"2020-01-02T13:00:00+02:00"}`))
	require.NoError(t, err)
	require.NoError(t, tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error { return events.Put(tx, row) }))
	eventually(t, "the window has the new row as its latest", func() bool {
		return strings.HasSuffix(valuesOf(t, db.Keyspace("latest"))["2020-01-02T00:00:00Z"], `"n":101,"last":"2020-01-02T11:00:00Z"}`)
	})
}

// requireFormat15 checks the retention window, the backup's position and the restored keyspace in the directory of cluster
// version 15.
func requireFormat15(ctx context.Context, t *testing.T, db *client.DB) {
	eventually(t, "the status has the window and the position", func() bool {
		status, err := db.Status(ctx)
		return err == nil && status.Retention == 2*time.Hour && len(status.Backups) == 1
	})
	discarded, err := db.DiscardTask(ctx, valuesOf(t, db.Keyspace("visits"))["ticket"])
	require.NoError(t, err)
	require.True(t, discarded, "the ticket is from before the restore")
	require.NoError(t, db.Job("sorter").Resume(ctx))
	eventually(t, "the trigger has handled its backlog", func() bool {
		for task, err := range db.Keyspace("inbox").Tasks(ctx, true) {
			return err == nil && string(task.Key) == "backlog"
		}
		return false
	})
}

// requireFormat14 checks the table, the queue and the dead task in the directory of cluster version 14.
func requireFormat14(ctx context.Context, t *testing.T, db *client.DB) {
	_, err := db.Keyspace("box").Put(ctx, []byte("k"), nil)
	require.ErrorContains(t, err, "protected table")
	seats, _ := tables.Open("box:seats")
	require.NoError(t, seats.Check(ctx, tableclient.Runner(db), func(p tables.Problem) { t.Error(p) }))
	record, err := tableclient.GetAt(ctx, db, 0, seats, "by-code", []any{"acme", "A"})
	require.NoError(t, err)
	require.Contains(t, string(record), `"mail":"ann"`)

	mail, err := queue.OpenExisting(ctx, db, "queues", "mail", queue.Options{})
	require.NoError(t, err)
	defer mail.Close()
	job, err := mail.TryClaim(ctx)
	require.NoError(t, err)
	require.Equal(t, "hello", string(job.Payload))

	require.NoError(t, db.CreateKeyspace(ctx, "mirror", client.KeyspaceOptions{}))
	for task, err := range db.Keyspace("box").Tasks(ctx, true) {
		require.NoError(t, err)
		_, err = db.RetryTask(ctx, task.ID)
		require.NoError(t, err)
	}
	eventually(t, "the procedure has copied the change", func() bool {
		_, err := db.Keyspace("mirror").Get(ctx, tuple.MustPack("acme", "seats", 1))
		return err == nil
	})
}

// requireFormat13 checks the quota, the owners of jobs and the user in the directory of cluster version 13.
func requireFormat13(ctx context.Context, t *testing.T, db *client.DB) {
	_, err := db.Keyspace("small").Put(ctx, []byte("c"), []byte("x"))
	require.ErrorAs(t, err, new(*client.DiskFullError))
	status, err := db.Job("daily").Status(ctx)
	require.NoError(t, err)
	require.Equal(t, "@127.0.0.1", status.Owner)
	_, err = db.Job("deleted").Status(ctx)
	require.ErrorAs(t, err, new(*client.JobNotFoundError))
	policy, err := db.Auth().Policy(ctx)
	require.NoError(t, err)
	require.Equal(t, "shop-*", policy.Users[0].Grants[0].Keyspace)
	require.True(t, policy.Users[0].Tokens[0].Monitor)
}

// requireFormat11 checks that the window in the directory of cluster version 11 continues from its stored values, and that the
// job of a query has kept its condition on groups.
func requireFormat11(ctx context.Context, t *testing.T, db *client.DB) {
	for key, value := range map[string]string{"size/3": `{"at":"2020-01-02","n":4,"m":5}`, "size/4": `{"at":"2020-01-02","n":3,"m":1}`} {
		_, err := db.Keyspace("visits").Put(ctx, []byte(key), []byte(value))
		require.NoError(t, err)
	}
	eventually(t, "the window has all four puts", func() bool {
		item, err := db.Keyspace("sizes").Get(ctx, []byte("2020-01-02T00:00:00Z"))
		return err == nil && strings.HasSuffix(string(item.Value), `"kinds":3,"middle":3.5,"r":0.671,"spread":3}`)
	})
	status, err := db.Job("busy").Status(ctx)
	require.NoError(t, err)
	require.Contains(t, status.Options, "having count() > 2")
}

// requireFormat10 reads the user in the directory of cluster version 10.
func requireFormat10(ctx context.Context, t *testing.T, db *client.DB) {
	p, err := db.Auth().Policy(ctx)
	require.NoError(t, err)
	require.Len(t, p.Users, 1)
	require.Len(t, p.Users[0].Tokens, 1)
	require.Equal(t, []client.Grant{{Permission: client.PermissionRead, Keyspace: "carts", Prefix: []byte("ann/")}}, p.Users[0].Grants)
}

// requireFormat9 checks that both merges in the directory of cluster version 9 hold, and that the remaining boundary is pinned.
func requireFormat9(ctx context.Context, t *testing.T, db *client.DB) {
	merged := db.Keyspace("merged")
	require.Equal(t, map[string]string{"a": "a", "b": "b", "c": "c", "d": "d"}, valuesOf(t, merged))
	eventually(t, "two ranges are left", func() bool {
		ranges, err := merged.Ranges(ctx)
		return err == nil && len(ranges) == 2 && string(ranges[1].Start) == "d" && ranges[1].Pinned
	})
}

// requireFormat8 checks that the procedure in the directory of cluster version 8 continues from its first call.
func requireFormat8(ctx context.Context, t *testing.T, db *client.DB) {
	order, err := client.NewFunc[string, string]("checkout", client.Raw).Call(ctx, db.Keyspace("carts").Home([]byte("eve")), "")
	require.NoError(t, err)
	require.Equal(t, "eve/1000000002", order)
	require.Equal(t, "3", valuesOf(t, db.Keyspace("stock"))["jam"])
	require.Equal(t, "7", valuesOf(t, db.Keyspace("sales"))["jam"])
}

// requireFormat7 checks that the record is deleted which expired after the node of cluster version 7 was killed.
func requireFormat7(ctx context.Context, t *testing.T, db *client.DB, n *node) {
	cache := db.Keyspace("cache")
	require.Empty(t, valuesOf(t, cache)) // the log is replayed by now
	ranges, err := cache.Ranges(ctx)
	require.NoError(t, err)
	eventually(t, "the expired records are deleted", func() bool {
		bytes, records := n.store.Counted(ids.RangeID(ranges[0].ID))
		return bytes+records == 0
	})
}

// requireFormat6 checks that the transactions end which the directory of cluster version 6 has. Each wrote one number to two keys in
// two ranges. Some had only a lock, and others an undelivered write as well.
func requireFormat6(ctx context.Context, t *testing.T, db *client.DB, n *node) {
	pairs := db.Keyspace("pairs")
	halves := map[byte][]string{}
	for item, err := range pairs.Scan(ctx, pairs.All()) {
		require.NoError(t, err)
		halves[item.Key[0]] = append(halves[item.Key[0]], string(item.Key[1:])+"="+string(item.Value))
	}
	require.NotEmpty(t, halves['a'])
	require.Equal(t, halves['a'], halves['b'])
	ranges, err := pairs.Ranges(ctx)
	require.NoError(t, err)
	for _, r := range ranges {
		eventually(t, "no lock and no message is left", func() bool {
			e, _ := db.ExplainRange(ctx, r.ID)
			return e.Locks != nil && e.Locks.LockCount+e.Locks.UndeliveredCount == 0
		})
	}
	require.Positive(t, n.store.Collect().LocksAbandoned)
}

// requireFormat5 reads the job that the directory of cluster version 5 has. Its timestamp is too old for it to go on.
func requireFormat5(ctx context.Context, t *testing.T, db *client.DB) {
	job := db.Job("copy")
	require.NoError(t, job.Cancel(ctx))
	status, err := job.Status(ctx)
	require.NoError(t, err)
	require.Equal(t, []any{client.JobQuery, "flights", "copies", uint64(1000)}, []any{status.Kind, status.Keyspace, status.Into, status.Total})
	require.Len(t, valuesOf(t, db.Keyspace("copies")), int(status.Visited))
	require.Positive(t, status.Visited)
}

// requireFormat4 reads the records that the directory of cluster version 4 has.
func requireFormat4(ctx context.Context, t *testing.T, db *client.DB) {
	info, err := db.Keyspace("default").Info(ctx)
	require.NoError(t, err)
	require.Equal(t, []any{1, []string{"a"}, "a"}, []any{info.Replicas, info.Zones(), info.LeaseZone})
	second, err := db.NodeStatus(ctx, 2)
	require.NoError(t, err)
	require.Equal(t, []string{"left", "b"}, []string{second.State, second.Zone})
}

// requireFormat2 lets the job go on that the directories of cluster version 2 have.
func requireFormat2(ctx context.Context, t *testing.T, db *client.DB) {
	sales := db.Keyspace("sales")
	job := db.Job("stuck")
	status, err := job.Status(ctx)
	require.NoError(t, err)
	require.Equal(t, client.JobPaused, status.State)
	require.Equal(t, "other", string(status.Key))
	_, err = sales.Put(ctx, []byte("other"), []byte("5"))
	require.NoError(t, err)
	require.NoError(t, job.Resume(ctx))
	require.NoError(t, job.Wait(ctx))
	for key, want := range map[string]string{"other": "6", "tea": "2"} { // one tea was ordered
		item, err := sales.Get(ctx, []byte(key))
		require.NoError(t, err)
		require.Equal(t, want, string(item.Value), key)
	}
}

// requireFormat3 checks that the jobs go on that the directory of cluster version 3 has.
func requireFormat3(ctx context.Context, t *testing.T, db *client.DB) {
	schedule, err := db.Job("daily").Status(ctx)
	require.NoError(t, err)
	require.Equal(t, "@daily", schedule.Cron)
	for _, key := range []string{"bad/2", "ok/2"} {
		_, err = db.Keyspace("visits").Put(ctx, []byte(key), []byte(`{"at":"2020-01-02"}`))
		require.NoError(t, err)
	}
	eventually(t, "the window has both puts", func() bool {
		item, err := db.Keyspace("days").Get(ctx, []byte("2020-01-02T00:00:00Z"))
		return err == nil && strings.HasSuffix(string(item.Value), `"count()":2}`)
	})
	eventually(t, "the trigger has failed on both changes", func() bool {
		trigger, err := db.Job("broken").Status(ctx)
		return err == nil && trigger.Visited == 2 && trigger.Skipped == 2
	})
}

// listing returns all records of the released directories' keyspaces, one a line, in the format of make.sh.
func listing(t *testing.T, db *client.DB) string {
	var out bytes.Buffer
	for _, name := range []string{"default", "carts", "flights"} {
		ks := db.Keyspace(name)
		for item, err := range ks.Scan(context.Background(), ks.All()) {
			require.NoError(t, err)
			out.WriteString(name + "\t" + string(item.Key) + "\t" + string(item.Value) + "\n")
		}
	}
	return out.String()
}

func unzip(t *testing.T, path string) []byte {
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	require.NoError(t, err)
	b, err := io.ReadAll(z)
	require.NoError(t, err)
	return b
}

// unpack extracts an archive. Holes in files stay holes: the logs are preallocated and nearly empty.
func unpack(t *testing.T, path, dir string) {
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	require.NoError(t, err)
	for archive := tar.NewReader(z); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			require.NoError(t, os.MkdirAll(name, 0o700))
			continue
		}
		file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
		require.NoError(t, err)
		chunk, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
		for at := int64(0); at < h.Size; {
			n, err := io.ReadFull(archive, chunk[:min(int64(len(chunk)), h.Size-at)])
			require.NoError(t, err)
			if !bytes.Equal(chunk[:n], zeros[:n]) {
				_, err = file.WriteAt(chunk[:n], at)
				require.NoError(t, err)
			}
			at += int64(n)
		}
		require.NoError(t, file.Truncate(h.Size))
		require.NoError(t, file.Close())
	}
}

// requireFormat18 checks that an app's code finds its rows, and that the jobs and later calls of its sales arrive.
func requireFormat18(ctx context.Context, t *testing.T, db *client.DB) {
	for _, sale := range []salesapp.Sale{{Tenant: 0, Seat: 1, Buyer: "ann"}, {Tenant: 1, Seat: 1, Buyer: "bob"}} {
		free, err := salesapp.Tickets.Sell(ctx, db, sale)
		require.NoError(t, err)
		require.False(t, free)
		eventually(t, "the effects of a sale", func() bool {
			all, err := salesapp.Tickets.Read(ctx, db)
			require.NoError(t, err)
			return all[sale].Entries == 1 && all[sale].Jobs == 1 && all[sale].Reminders == 1
		})
	}
}
