//go:build integration

package server

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/internal/topology"
)

func quickMerges(o *Options) {
	shortRetention(o)
	o.MergeAfter = time.Second
}

func (e *eventsTest) rangesOf(ks *client.Keyspace) []client.RangeInfo {
	ranges, err := ks.Ranges(e.ctx)
	require.NoError(e, err)
	return ranges
}

// mergeAll merges the ranges of a keyspace into one, as soon as their last writes are old enough.
func (e *eventsTest) mergeAll(ks *client.Keyspace) {
	e.Helper()
	ranges := e.rangesOf(ks)
	for _, right := range ranges[1:] {
		eventually(e, "the ranges are at rest", func() bool {
			err := e.db.MergeRange(e.ctx, ranges[0].ID)
			if errors.As(err, new(*client.InvalidArgumentError)) {
				return false
			}
			require.NoError(e, err)
			return true
		})
		for _, n := range e.cluster.nodes() {
			_, known := n.cmap.Range(ids.RangeID(right.ID))
			require.False(e, known, "store %d still has a route to range %d", n.ident.StoreID, right.ID)
		}
	}
	require.Len(e, e.rangesOf(ks), 1)
}

func TestMergeRefusesRecentWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		e.split("m/")
		e.put("z/k", "1")
		err := e.db.MergeRange(e.ctx, e.rangesOf(e.on)[0].ID)
		require.ErrorAs(t, err, new(*client.InvalidArgumentError))
		require.ErrorContains(t, err, "written")
		require.True(t, e.rangesOf(e.on)[1].Pinned)
	})
}

// With more nodes than replicas, neighbours have to be moved to the same stores first.
func TestMergeOfEmptiedAndDroppedKeyspaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 4, quickMerges)
		count := testflag.Size(12, 200)
		defer func() {
			if t.Failed() {
				all, _ := e.db.Ranges(e.ctx)
				for _, r := range all {
					x, _ := e.db.ExplainRange(e.ctx, r.ID)
					t.Logf("range %d of %q on %v: %s; %s", r.ID, r.Keyspace, r.Replicas, x.Next, x.Waits)
				}
			}
		}()
		for name, into := range map[string]int{"dropped1": 2, "dropped2": 3} {
			require.NoError(t, e.db.CreateKeyspace(e.ctx, name, client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: into}))
			_, err := e.db.Keyspace(name).Put(e.ctx, []byte("k"), nil)
			require.NoError(t, err)
			require.NoError(t, e.db.DropKeyspace(e.ctx, name))
		}
		require.NoError(t, e.db.CreateKeyspace(e.ctx, "wide", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: count}))
		wide := e.db.Keyspace("wide")
		w := wide.BulkWriter(e.ctx, client.BulkOptions{})
		for i := range 1000 {
			require.NoError(t, w.Put(fmt.Append(nil, i), nil))
		}
		require.NoError(t, w.Flush())
		for i := range 999 {
			require.NoError(t, w.Delete(fmt.Append(nil, i)))
		}
		require.NoError(t, w.Close())
		eventually(t, "one range is left of the dropped keyspaces, beside the last range", func() bool {
			all, err := e.db.Ranges(e.ctx)
			return err == nil && len(slices.DeleteFunc(all, func(r client.RangeInfo) bool { return r.Keyspace != "" })) == 2
		})
		require.Len(t, e.rangesOf(wide), count, "requested boundaries stay")

		require.NoError(t, e.db.AlterKeyspace(e.ctx, "wide", client.KeyspaceChange{Merge: client.MergeAll}))
		eventually(t, "one range is left", func() bool { return len(e.rangesOf(wide)) == 1 })
		const ranges = 7 // system, default, on, out, the dropped keyspaces, wide, and the last
		eventually(t, "the stores and the driver have only the remaining ranges", func() bool {
			replicas := 0
			for _, n := range e.cluster.nodes() {
				replicas += len(n.store.Ranges())
			}
			s, err := e.db.Status(e.ctx)
			return err == nil && s.Ranges == ranges && s.Unavailable+s.UnderReplicated == 0 && replicas == 3*ranges
		})
		require.Equal(t, []string{"999"}, e.keysOf(wide))
		check, err := e.db.CheckRange(e.ctx, e.rangesOf(wide)[0].ID)
		require.NoError(t, err)
		require.Equal(t, client.CheckEqual, check.Result, check.Reason)
	})
}

func (e *eventsTest) keysOf(ks *client.Keyspace) (out []string) {
	for item, err := range ks.Scan(e.ctx, ks.All()) {
		require.NoError(e, err)
		out = append(out, string(item.Key))
	}
	return out
}

// A watch, a trigger and a window job see each write once while ranges split and merge. The second client has the
// routes from before the merges.
func TestMergeUnderConsumersOfChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 3, func(o *Options) { o.Retention = 4 * time.Second })
		stale := openClient(t, e.cluster.nodes()).Keyspace("on")
		// By default a request for changes waits for longer than this retention window.
		watcher, err := stale.Watch(e.ctx, stale.All(), client.Resolved(200*time.Millisecond))
		require.NoError(t, err)
		defer watcher.Close()
		seen := make(chan client.Change, 100)
		go collectPuts(watcher.Changes(), seen, 9)
		trigger := e.trigger("notes", client.Trigger{On: e.on.All(), Run: "note"})
		results := e.db.Keyspace("default")
		_, err = e.db.CreateWindow(e.ctx, "sums", client.Window{
			On: e.on.All(), Into: results, Size: time.Second, Query: client.Query{Where: `key endsWith '/k'`, Aggregates: []string{"sum(n) as n"}},
		})
		require.NoError(t, err)
		bulk := stale.BulkWriter(e.ctx, client.BulkOptions{})
		log := ""
		for round := 1; round <= 3; round++ {
			if round < 3 {
				e.split("m/")
				e.split("y/")
			}
			value := fmt.Sprintf(`{"n":%d}`, round)
			log += value + " "
			for _, group := range []string{"a", "z", "m"} {
				require.NoError(t, errors.Join(bulk.Put([]byte(group+"/k"), []byte(value)), bulk.Flush()))
				c := <-seen
				require.Equal(t, group+"/k "+value, fmt.Sprintf("%s %s", c.Key, c.Value))
				e.becomes(e.on, group+"/log", log)
				e.becomes(e.out, group+"/k", log)
			}
			e.mergeAll(e.on)
		}
		require.NoError(t, bulk.Close())
		require.EqualValues(t, 9, e.caughtUp(trigger).Visited)
		eventually(t, "the windows have each put once", func() bool {
			sum, err := e.db.Query(e.ctx, results.All(), client.Query{Aggregates: []string{"sum(n)"}})
			require.NoError(t, err)
			return fmt.Sprint(sum.Rows) == "[[18]]"
		})
	})
}

// collectPuts passes on the first n changes of keys that end in "/k".
func collectPuts(changes iter.Seq2[client.Change, error], to chan<- client.Change, n int) {
	defer close(to)
	for c, err := range changes {
		if err != nil {
			to <- client.Change{Value: []byte(err.Error())}
			return
		}
		if bytes.HasSuffix(c.Key, []byte("/k")) {
			to <- c
			if n == 1 {
				return
			}
			n--
		}
	}
}

// A job has progress in the middle of several ranges when they merge.
func TestMergeUnderAPausedJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1, shortRetention)
		e.split("m/")
		e.split("y/")
		for i := range 45 {
			e.put(fmt.Sprintf("%c/%d", "amz"[i%3], i), "{}")
		}
		job, err := e.db.DeleteSpan(e.ctx, e.on.All(), client.JobRate(10))
		require.NoError(t, err)
		e.status(job, "the job has begun", func(s client.JobStatus) bool { return s.Visited >= 4 })
		require.NoError(t, job.Pause(e.ctx))
		e.mergeAll(e.on)
		require.NoError(t, job.Resume(e.ctx))
		require.NoError(t, job.Wait(e.ctx))
		s, err := job.Status(e.ctx)
		require.NoError(t, err)
		require.EqualValues(t, 45, s.Visited)
		require.Empty(t, e.keysOf(e.on))
	})
}

// What was begun before a merge is continued after it: the read of a backup, a query and a watch.
func TestMergeUnderHeldReaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1, shortRetention)
		e.split("m/")
		_, err := e.out.Split(e.ctx, []byte("m"))
		require.NoError(t, err)
		want := []string{"a/k", "m/k", "z/k"}
		for _, key := range want {
			e.put(key, "{}")
		}
		n := e.cluster.nodes()[0]
		written := n.clock.Now()
		eventually(t, "the writes are old", func() bool { return n.clock.Now().Sub(written) > 2*time.Second })
		ranges := e.rangesOf(e.on)
		snapshot, err := e.db.Snapshot(e.ctx, client.Hold(time.Hour)) // it also keeps the later timestamps readable
		require.NoError(t, err)
		defer snapshot.Close()
		position := positionNow(t, e.on)
		var rows []string
		selectKeys := func(o client.RunOption) {
			for row, err := range e.db.Select(e.ctx, e.on.All(), client.Query{Select: []string{"key"}}, client.KeyOrder(), o) {
				require.NoError(t, err)
				rows = append(rows, fmt.Sprint(row[0]))
			}
		}
		tokens := map[int]client.Continuation{} // by the number of rows before them
		selectKeys(client.OnContinuation(func(c client.Continuation) { tokens[len(rows)] = c }))

		e.mergeAll(e.on)
		e.mergeAll(e.out)
		e.put("n/later", "{}")

		var read []string
		for _, r := range ranges {
			for item, err := range snapshot.Keyspace("on").Scan(e.ctx, e.on.RangeSpan(r)) {
				require.NoError(t, err)
				read = append(read, string(item.Key))
			}
		}
		require.Equal(t, want, read)
		require.Contains(t, tokens, 1, "the first range has one row")
		rows = rows[:1]
		selectKeys(client.Continue(tokens[1]))
		require.Equal(t, want, rows)
		w, err := e.on.Watch(e.ctx, e.on.All(), client.Resume(position))
		require.NoError(t, err)
		defer w.Close()
		for c, err := range w.Changes() {
			require.NoError(t, err)
			require.Equal(t, "n/later", string(c.Key))
			break
		}
		job, err := e.db.QueryInto(e.ctx, e.on.All(), client.Query{}, e.out, "{key}")
		require.NoError(t, err)
		require.NoError(t, job.Wait(e.ctx))
		require.Equal(t, e.keysOf(e.on), e.keysOf(e.out))
	})
}

// TestL28RangesGrowWithTheKeyspace runs the default sizes at a 4,096th. A keyspace is loaded with 5 GB at that scale, and
// another has the small ranges of a fixed size. Both end with few ranges, and keep them.
func TestL28RangesGrowWithTheKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		scaled := func(o *Options) {
			o.rangeSizes = rangesize.Policy{Small: rangesize.Small >> 12, Large: rangesize.Large >> 12}
		}
		e := newEventsTest(t, 3, scaled, quickMerges)
		require.NoError(t, e.db.CreateKeyspace(e.ctx, "many", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 32}))
		many := e.db.Keyspace("many")
		for from := 0; from < 4800; from += 400 {
			for _, ks := range []*client.Keyspace{e.out, many} {
				w := ks.BulkWriter(e.ctx, client.BulkOptions{})
				for i := range uint32(400) {
					require.NoError(t, w.Put(fmt.Appendf(nil, "%08x", (uint32(from)+i)*2654435761), make([]byte, 240)))
				}
				require.NoError(t, w.Close())
			}
			time.Sleep(time.Second)
		}
		require.NoError(t, e.db.AlterKeyspace(e.ctx, "many", client.KeyspaceChange{Merge: client.MergeAll}))
		eventually(t, "pairs of small ranges have merged", func() bool { return len(e.rangesOf(many)) <= 22 })
		epochs := func() (out []topology.Epoch) {
			time.Sleep(5 * time.Second)
			for _, p := range e.cluster.nodes()[0].cmap.Tile(keys.Span{}) {
				out = append(out, p.Route.Descriptor.Epoch)
			}
			return out
		}
		eventually(t, "the ranges stay as they are", func() bool {
			before := epochs()
			return slices.Equal(before, epochs())
		})
		// The small size would make 50 ranges or more. At this scale splits miss the middle, so there may be more than 8.
		require.InDelta(t, 12, len(e.rangesOf(e.out)), 6)
		require.GreaterOrEqual(t, len(e.rangesOf(many)), 13, "no merge exceeds half of the large size")
	})
}
