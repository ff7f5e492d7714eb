//go:build integration

package server

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/jobhost"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
)

// pipelineNodes returns options with small parts, and with map functions: two emit the words of values, one other
// numbers each time, and one its argument for each record.
func pipelineNodes(t *testing.T) func(*Options) {
	words := func(_ context.Context, failOn string, b udf.Batch, emit func(string) error) error {
		for _, value := range b.All() {
			for word := range strings.FieldsSeq(string(value)) {
				if word == failOn {
					return udf.Error(7, "a bad word")
				}
				if err := emit(word); err != nil {
					return err
				}
			}
		}
		return nil
	}
	var calls atomic.Int64
	liar := func(_ context.Context, _ any, _ udf.Batch, emit func(int64) error) (err error) {
		for range 100 {
			err = emit(calls.Add(1))
		}
		return err
	}
	large := func(_ context.Context, output []byte, b udf.Batch, emit func([]byte) error) (err error) {
		for range b.Len() {
			err = emit(output)
		}
		return err
	}
	return func(o *Options) {
		o.workBytes = 16 << 10
		o.Functions = registryOf(t, udf.Map("words", words, udf.Deterministic()), udf.Map("moody", words),
			udf.Map("liar", liar, udf.Deterministic()), udf.Map("large", large, udf.Raw(), udf.Deterministic()))
	}
}

func registryOf(t *testing.T, functions ...udf.Function) *udf.Registry {
	r, err := udf.NewRegistry(functions...)
	require.NoError(t, err)
	return r
}

// numbered creates a keyspace in three ranges whose record i is {"n":i}.
func numbered(t *testing.T, db *client.DB, name string, records int) *client.Keyspace {
	ks := jobKeyspaceOf(t, db, name, client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 3}, nil)
	w := ks.BulkWriter(t.Context(), client.BulkOptions{})
	for i := range records {
		require.NoError(t, w.Put(fmt.Appendf(nil, "%06d", i), fmt.Appendf(nil, `{"n":%d}`, i)))
	}
	require.NoError(t, w.Close())
	return ks
}

func rowsOf(ctx context.Context, db *client.DB, span client.Span, q client.Query, opts ...client.RunOption) (text string, _ error) {
	for row, err := range db.QueryRows(ctx, span, q, opts...) {
		if err != nil {
			return text, err
		}
		text += fmt.Sprint(row)
	}
	return text, nil
}

func awaitThreeReplicas(t *testing.T, db *client.DB) {
	eventually(t, "three replicas of everything", func() bool {
		s, err := db.Status(t.Context())
		return err == nil && s.LiveNodes == 3 && s.UnderReplicated == 0 && s.WantedReplicas == 3
	})
}

// requireNothingKept waits until no node has outputs or holds.
func requireNothingKept(t *testing.T, nodes ...*node) {
	eventually(t, "outputs and holds are gone", func() bool {
		for _, n := range nodes {
			if s := takeSample(n); s.shuffle.Memory+s.shuffle.Disk > 0 || s.driverHeld.count > 0 {
				return false
			}
		}
		return true
	})
}

func TestPipelinesOnOneNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		pipelineNodes(t)(&o)
		n := startNode(t, o)
		db, ctx := openClient(t, []*node{n}), t.Context()
		text := jobKeyspaceOf(t, db, "text", client.KeyspaceOptions{}, map[string]string{"1": `to be "or"`, "2": "not to be"})
		numbers := numbered(t, db, "numbers", 3000)
		target := jobKeyspaceOf(t, db, "target", client.KeyspaceOptions{}, nil)
		defer requireNothingKept(t, n)

		simnet.Step(t, "map functions", func(t *testing.T) {
			got, err := rowsOf(ctx, db, text.All(), client.Query{Map: "words", GroupBy: []string{"value"}, Top: 3})
			require.NoError(t, err)
			require.Equal(t, `[be 2][to 2]["or" 1]`, got)

			module, err := os.ReadFile("../examples/guests/c/square.wasm")
			require.NoError(t, err)
			_, err = db.RegisterFunction(ctx, "area", module)
			require.NoError(t, err)
			for name, want := range map[string]string{"moody": "udf.Deterministic()", "area": "needs a map function", "none": "not found"} {
				_, err = rowsOf(ctx, db, text.All(), client.Query{Map: name})
				require.ErrorContains(t, err, want)
			}
			failing := client.Query{Map: "words", MapArgument: "not", GroupBy: []string{"value"}}
			_, err = rowsOf(ctx, db, text.All(), failing)
			require.ErrorAs(t, err, new(*client.FunctionError))
			job, err := db.QueryInto(ctx, text.All(), failing, target, "{value}")
			require.NoError(t, err)
			require.ErrorAs(t, job.Wait(ctx), new(*client.FunctionError))
		})

		simnet.Step(t, "other requests refuse joins", func(t *testing.T) {
			for _, q := range []client.Query{{Map: "words"}, {Joins: []client.Join{{Span: text.All(), As: "t", On: "key == t.key"}}}} {
				_, err := db.Query(ctx, text.All(), q)
				require.ErrorContains(t, err, "needs DB.QueryRows")
				for _, err := range db.Select(ctx, text.All(), q) {
					require.ErrorContains(t, err, "needs DB.QueryRows")
				}
				_, err = db.CreateWindow(ctx, "w", client.Window{On: text.All(), Into: target, Query: q})
				require.ErrorAs(t, err, new(*client.InvalidArgumentError))
			}
		})

		simnet.Step(t, "all sources are read at one timestamp", func(t *testing.T) {
			side := jobKeyspaceOf(t, db, "side", client.KeyspaceOptions{}, map[string]string{"000007": "old"})
			q := client.Query{Select: []string{"n, s.value"}, Joins: []client.Join{{Span: side.All(), As: "s", On: "key == s.key"}}}
			var at client.Timestamp
			got, err := rowsOf(ctx, db, numbers.All(), q, client.OnSummary(func(r *client.QueryResult) { at = r.Timestamp }, nil))
			require.NoError(t, err)
			require.Equal(t, "[7 old]", got)
			_, err = side.Put(ctx, []byte("000007"), []byte("new"))
			require.NoError(t, err)
			snapshot, err := db.Snapshot(ctx)
			require.NoError(t, err)
			for want, opt := range map[string]client.RunOption{"[7 old]": client.AtTimestamp(at), "[7 new]": nil} {
				got, err = rowsOf(ctx, db, numbers.All(), q, opt)
				require.NoError(t, err)
				require.Equal(t, want, got)
			}

			// The span of a snapshot must not read the present.
			_, err = side.Delete(ctx, []byte("000007"))
			require.NoError(t, err)
			old := snapshot.Keyspace("side").All()
			got, err = rowsOf(ctx, db, old, client.Query{Select: []string{"value"}})
			require.NoError(t, err)
			for row, err := range db.Select(ctx, old, client.Query{Select: []string{"value"}}) {
				got += fmt.Sprint(row, err)
			}
			r, err := db.Query(ctx, old, client.Query{})
			require.NoError(t, err)
			require.Equal(t, []any{"[new][new] <nil>", uint64(1)}, []any{got, r.Records})
			q.Joins[0].Span = old
			_, err = rowsOf(ctx, db, numbers.All(), q)
			require.ErrorContains(t, err, "belongs to a snapshot")
			_, err = db.QueryInto(ctx, old, client.Query{}, target, "{key}")
			require.ErrorContains(t, err, "reads current data")
		})

		simnet.Step(t, "a batch with too many outputs", func(t *testing.T) {
			got, err := rowsOf(ctx, db, numbers.All(), client.Query{Map: "large", MapArgument: bytes.Repeat([]byte("x"), 20<<10), Aggregates: []string{"sum(len(value))"}})
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint([]int{3000 * 20 << 10}), got)
			_, err = rowsOf(ctx, db, numbers.All(), client.Query{Map: "large", MapArgument: "x"})
			require.ErrorContains(t, err, "give its argument as a []byte")
		})

		simnet.Step(t, "leaving the loop", func(t *testing.T) {
			for _, by := range []string{"", "n"} {
				for _, err := range db.QueryRows(ctx, numbers.All(), client.Query{Select: []string{"n"}, By: by}) {
					require.NoError(t, err)
					break
				}
			}
		})

		simnet.Step(t, "records of the cluster itself", func(t *testing.T) {
			succeeded(t)(db.QueryInto(ctx, text.All(), client.Query{}, target, "copy/{key}"))
			own, err := n.jobs.Records.Layout()
			require.NoError(t, err)
			for _, span := range []keys.Span{keys.KeyspaceSpan(kvclient.SystemKeyspace), own.All()} {
				secret, plain := &locuspb.Source{Span: api.SpanToProto(span)}, &locuspb.Source{Span: api.SpanToProto(defaultLayout.All())}
				for _, def := range []*locuspb.Pipeline{{Source: secret}, {Source: plain, Joins: []*locuspb.Join{{Source: secret, As: "s", On: "key == s.key"}}}} {
					require.ErrorIs(t, n.pipelines.QueryRows(ctx, share.Cluster, &locuspb.QueryRowsRequest{Pipeline: def}, nil), api.ErrPermission)
				}
				work := &locuspb.JobWork{Span: plain.Span}
				api.SetJobOptions(work, &locuspb.JobOptions{Pipeline: &locuspb.Pipeline{Source: plain, Into: uint32(own.ID), IntoKey: "{key}"}})
				_, err = (&locusService{n: n}).CreateJob(ctx, &locuspb.CreateJobRequest{Id: "sly", Work: work})
				require.ErrorAs(t, err, new(*api.InvalidArgumentError))
			}
		})

		simnet.Step(t, "two rows with one key", func(t *testing.T) {
			job, err := db.QueryInto(ctx, numbers.All(), client.Query{}, target, "twice/{n == 2999 ? 5 : n}")
			require.NoError(t, err)
			var failed *client.JobError
			require.ErrorAs(t, job.Wait(ctx), &failed)
			require.Equal(t, []string{"failed", "twice/5"}, []string{string(failed.State), string(failed.Key)})
			status, err := job.Status(ctx)
			require.NoError(t, err)
			require.Empty(t, status.WaitsFor, "what it has written is known")
			require.EqualValues(t, 3000, status.Total)
		})

		simnet.Step(t, "a summary that does not fit into the job's record", func(t *testing.T) {
			const columns = 32 // whose names together nearly fill the job's record
			q := client.Query{Where: "n == 0"}
			for i := range columns {
				q.Select = append(q.Select, fmt.Sprintf("n as %s%02d", strings.Repeat("a", jobhost.MaxJobWork/columns-16), i))
			}
			require.EqualValues(t, 1, succeeded(t)(db.QueryInto(ctx, numbers.All(), q, target, "long")).Visited)
		})

		simnet.Step(t, "a next coordinator needs no source once the rows are made", func(t *testing.T) {
			job, err := db.QueryInto(ctx, numbered(t, db, "gone", 300).All(), client.Query{}, target, "gone/{key}", client.JobRate(2))
			require.NoError(t, err)
			awaitStatus(t, job, "the job writes", func(s client.JobStatus) bool { return s.Visited > 0 })
			require.NoError(t, db.DropKeyspace(ctx, "gone"))
			record, _, err := n.jobs.Records.Job(ctx, job.ID())
			require.NoError(t, err)
			next, err := n.jobs.Cluster().Pipeline(record)
			require.NoError(t, err)
			defer next.Close()
			_, err = next.Make(ctx, 0)
			require.NoError(t, err)
			require.NoError(t, job.Cancel(ctx))
		})

		simnet.Step(t, "rows that differ the second time", func(t *testing.T) {
			job, err := db.QueryInto(ctx, text.All(), client.Query{Map: "liar"}, target, "lies/{value}", client.JobRate(1))
			require.NoError(t, err)
			awaitStatus(t, job, "the job writes", func(s client.JobStatus) bool { return s.Visited > 0 })
			require.NoError(t, job.Pause(ctx))
			n.pipelines.Worker.Expire(time.Now())
			require.NoError(t, job.Resume(ctx))
			require.ErrorContains(t, job.Wait(ctx), "recomputed with different keys")
		})

		simnet.Step(t, "a keyspace is dropped", func(t *testing.T) {
			doomed := jobKeyspaceOf(t, db, "doomed", client.KeyspaceOptions{}, nil)
			job, err := db.QueryInto(ctx, numbers.All(), client.Query{}, doomed, "{key}", client.JobRate(10))
			require.NoError(t, err)
			awaitStatus(t, job, "the job writes", func(s client.JobStatus) bool { return s.Visited > 0 })
			require.NoError(t, db.DropKeyspace(ctx, "doomed"))
			require.ErrorAs(t, job.Wait(ctx), new(*client.KeyspaceNotFoundError))
		})
	})
}

// TestH6RowsAreWrittenOnce: a user changes the rows that a paused job has written, and its sources. Then a node with outputs dies.
// The job makes them again as of its own timestamp, and writes only what it has not written.
func TestH6RowsAreWrittenOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const records = 2000
		c := startCluster(t, 3, pipelineNodes(t))
		db, ctx := openClient(t, c.nodes()), t.Context()
		awaitThreeReplicas(t, db)
		numbers := numbered(t, db, "numbers", records)
		target := jobKeyspaceOf(t, db, "target", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("0300"), []byte("0600")}}, nil)
		q := client.Query{GroupBy: []string{"n % 1000 as k"}, Aggregates: []string{"sum(n) as s"}}
		job, err := db.QueryInto(ctx, numbers.All(), q, target, "{k:04}", client.JobRate(8))
		require.NoError(t, err)
		awaitStatus(t, job, "the job writes", func(s client.JobStatus) bool { return s.Visited > 0 })
		require.NoError(t, job.Pause(ctx))

		want := map[string]string{}
		for k := range records / 2 {
			want[fmt.Sprintf("%04d", k)] = fmt.Sprintf(`{"k":%d,"s":%d}`, k, 2*k+1000)
		}
		written := valuesOf(t, target)
		require.Less(t, len(written), len(want))
		for key := range written {
			want[key] = "the user's"
			_, err := target.Put(ctx, []byte(key), []byte(want[key]))
			require.NoError(t, err)
		}
		succeeded(t)(db.DeleteSpan(ctx, numbers.All()))
		for dir, n := range c.by {
			if n.pipelines.Worker.Stats().Memory > 0 {
				crash(t, n)
				c.set(dir, nil)
				break
			}
		}
		require.Len(t, c.nodes(), 2)

		require.NoError(t, job.SetRate(ctx, 0))
		require.NoError(t, job.Resume(ctx))
		status := succeeded(t)(job, nil)
		require.Equal(t, want, valuesOf(t, target))
		require.Equal(t, []uint64{1000, 1000, records}, []uint64{status.Visited, status.Total, status.Query.Records})
		require.Equal(t, []any{client.JobQuery, "numbers", "target"}, []any{status.Kind, status.Keyspace, status.Into})
		requireNothingKept(t, c.nodes()...)
	})
}

// TestH5AJobHoldsItsTimestamp: the hold lasts while the job is paused, for an hour at most, and ends with it.
func TestH5AJobHoldsItsTimestamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.Retention = 40 * time.Second
		n := startNode(t, o)
		db, ctx := openClient(t, []*node{n}), t.Context()
		job, err := db.QueryInto(ctx, numbered(t, db, "numbers", 100).All(), client.Query{}, db.Keyspace("default"), "{key}", client.JobRate(1))
		require.NoError(t, err)
		status := awaitStatus(t, job, "the job writes", func(s client.JobStatus) bool { return s.Visited > 0 })
		require.NoError(t, job.Pause(ctx))
		eventually(t, "the hold", func() bool { return takeSample(n).driverHeld.count == 1 })
		records, err := n.system.Scan(ctx, keys.KeyspaceSpan(kvclient.SystemKeyspace))
		require.NoError(t, err)
		at := slices.IndexFunc(records, func(r placement.Record) bool { return bytes.Contains(r.Value, []byte("job "+job.ID())) })
		require.GreaterOrEqual(t, at, 0)
		var hold locuspb.Hold
		require.NoError(t, proto.Unmarshal(records[at].Value, &hold))
		require.Equal(t, status.Query.Timestamp, client.Timestamp(hold.Timestamp))
		require.WithinDuration(t, status.Created.Add(time.Hour), client.Timestamp(hold.Deadline).Time(), time.Minute)
		require.NoError(t, job.Cancel(ctx))
		requireNothingKept(t, n)
	})
}

// TestQueryRowsGoesOnWithAnotherNode: the node that coordinates dies before the first row.
func TestQueryRowsGoesOnWithAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stalled atomic.Bool
		stalled.Store(true)
		wait := udf.Map("wait", func(ctx context.Context, _ any, b udf.Batch, emit func(int) error) error {
			if stalled.Load() {
				<-ctx.Done()
				return ctx.Err()
			}
			for range b.Len() {
				if err := emit(1); err != nil {
					return err
				}
			}
			return nil
		}, udf.Deterministic())
		c := startCluster(t, 3, func(o *Options) { o.Functions = registryOf(t, wait) })
		db, ctx := openClient(t, c.nodes()), t.Context()
		awaitThreeReplicas(t, db)
		numbers, begun := numbered(t, db, "numbers", 100), 0
		got, err := rowsOf(ctx, db, numbers.All(), client.Query{Map: "wait", Aggregates: []string{"sum(int(value))"}}, client.OnSummary(func(*client.QueryResult) {
			begun++
			for dir, n := range c.by {
				if n.pipelines.Streams.Total() > 0 {
					crash(t, n)
					c.set(dir, nil)
				}
			}
			stalled.Store(false)
		}, nil))
		require.NoError(t, err)
		require.Equal(t, []any{"[100]", 1, 2}, []any{got, begun, len(c.nodes())})
	})
}

func TestPipelinesNeedTheirVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.Placement
		db := openClient(t, []*node{startNode(t, o)})
		ks := db.Keyspace("default")
		_, err := rowsOf(t.Context(), db, ks.All(), client.Query{})
		require.ErrorContains(t, err, "locus upgrade finish")
		_, err = db.QueryInto(t.Context(), ks.All(), client.Query{}, ks, "{key}")
		require.ErrorContains(t, err, "locus upgrade finish")
	})
}
