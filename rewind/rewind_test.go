//go:build integration

package rewind_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/rewind"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// world is a cluster in fake time.
type world struct {
	*testing.T
	*locustest.Cluster
	ctx context.Context
}

func inWorld(t *testing.T, test func(w world), options ...locustest.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(world{t, locustest.New(t, options...), t.Context()}) })
}

func (w world) create(name string, o client.KeyspaceOptions) *client.Keyspace {
	require.NoError(w, w.DB.CreateKeyspace(w.ctx, name, o))
	return w.DB.Keyspace(name)
}

// put writes pairs such as "a=1", and deletes keys without a value.
func (w world) put(ks *client.Keyspace, pairs string, opts ...client.WriteOption) {
	w.Helper()
	b := ks.BulkWriter(w.ctx, client.BulkOptions{})
	for pair := range strings.FieldsSeq(pairs) {
		if key, value, ok := strings.Cut(pair, "="); ok {
			require.NoError(w, b.Put([]byte(key), []byte(value), opts...))
		} else {
			require.NoError(w, b.Delete([]byte(key)))
		}
	}
	require.NoError(w, b.Close())
}

// series formats the numbers below n.
func series(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format+" ", i)
	}
	return b.String()
}

func (w world) now() client.Timestamp {
	s, err := w.DB.Snapshot(w.ctx)
	require.NoError(w, err)
	return s.Timestamp()
}

func (w world) records(ks *client.Keyspace) map[string]string {
	all := map[string]string{}
	for item, err := range ks.Scan(w.ctx, ks.All()) {
		require.NoError(w, err)
		all[string(item.Key)] = string(item.Value)
	}
	return all
}

func (w world) apply(o rewind.Options) rewind.Report {
	w.Helper()
	r, err := rewind.Apply(w.ctx, w.DB, o)
	require.NoError(w, err, "%v", r.Problems)
	return r
}

// summary lists the counts that are not zero.
func summary(r rewind.Report) string {
	var parts []string
	names := strings.Fields("back reverted deleted kept overtaken expired locks refused unchanged")
	for i, n := range []int64{
		r.PutBack.Records, r.Reverted.Records, r.Deleted.Records, r.Kept.Records, r.Overtaken.Records, r.Expired.Records,
		r.Locks.Records, r.Refused, r.Unchanged,
	} {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s=%d", names[i], n))
		}
	}
	return strings.Join(parts, " ")
}

var bySlash = client.GroupRule{Delimiter: '/', Depth: 1}

func TestLayouts(t *testing.T) {
	inWorld(t, func(w world) {
		for name, layout := range map[string]client.KeyspaceOptions{
			"range":  {SplitAt: [][]byte{[]byte("b/2"), []byte("c")}},
			"hash":   {Partition: client.PartitionHash, SplitInto: 4},
			"groups": {Partition: client.PartitionHash, SplitInto: 4, Group: bySlash},
		} {
			ks := w.create(name, layout)
			w.put(ks, "a/1=old b/same=old b/changed=old b/empty= b/state=old c/1=old "+series(300, "b/%d=old"))
			old, at := w.records(ks), w.now()
			w.put(ks, "a/1 b/changed=new b/empty b/state b/new= c/1=new "+series(300, "b/%d"))
			damaged := w.records(ks)

			o := rewind.Options{Keyspace: name, Prefix: []byte("b/"), At: at}
			plan, err := rewind.Plan(w.ctx, w.DB, o)
			require.NoError(w, err)
			require.Equal(w, "back=302 reverted=1 deleted=1 unchanged=1", summary(plan), name)
			require.Equal(w, `["b/0" "b/1" "b/10" "b/100" "b/101"]`, fmt.Sprintf("%q", plan.PutBack.Examples))
			require.Equal(w, damaged, w.records(ks))

			o.OnlyMissing = true
			require.Equal(w, "back=302 kept=2 unchanged=1", summary(w.apply(o)), name)
			want := maps.Clone(old)
			want["b/changed"] = "new"
			want["b/new"] = ""
			want["c/1"] = "new"
			delete(want, "a/1")
			require.Equal(w, want, w.records(ks))

			require.Equal(w, "reverted=2 deleted=1 unchanged=303", summary(w.apply(rewind.Options{Keyspace: name, Start: []byte("b"), At: at})))
			require.Equal(w, "back=1 unchanged=305", summary(w.apply(rewind.Options{Keyspace: name, At: at})))
			require.Equal(w, old, w.records(ks))
		}
	})
}

// TestBatchesWithinLimits has more ranges in a batch than a transaction can have, and more bytes.
func TestBatchesWithinLimits(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("wide", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 100})
		w.put(ks, series(128, "%d=1"))
		large := w.create("large", client.KeyspaceOptions{})
		w.put(large, series(5, "%d="+strings.Repeat("x", client.MaxValueLen)))
		at := w.now()
		w.put(ks, series(128, "%d"))
		w.put(large, series(5, "%d"))
		require.Equal(w, "back=128", summary(w.apply(rewind.Options{Keyspace: "wide", At: at})))
		require.Equal(w, "back=5", summary(w.apply(rewind.Options{Keyspace: "large", At: at})))
		require.Len(w, w.records(ks), 128)
	})
}

func TestExpiry(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("sessions", client.KeyspaceOptions{})
		w.put(ks, "long=1 prolonged=1", client.TTL(time.Hour))
		w.put(ks, "short=1", client.TTL(time.Second))
		w.put(ks, "forever=1")
		long, err := ks.Get(w.ctx, []byte("long"))
		require.NoError(w, err)
		o := rewind.Options{Keyspace: "sessions", At: w.now()}
		w.put(ks, "long short prolonged=1")
		w.put(ks, "forever=1", client.TTL(time.Minute))
		time.Sleep(2 * time.Second)

		require.Equal(w, "back=1 reverted=2 expired=1", summary(w.apply(o)))
		items, err := ks.GetMany(w.ctx, [][]byte{[]byte("long"), []byte("prolonged"), []byte("forever"), []byte("short")})
		require.NoError(w, err)
		require.Equal(w, long.Expires.Time(), items[0].Expires.Time())
		require.NotZero(w, items[1].Expires)
		require.Zero(w, items[2].Expires)
		require.Nil(w, items[3].Value)
		require.Equal(w, "expired=1 unchanged=3", summary(w.apply(o)))
	})
}

// TestConcurrentWriters: every write after the rewind's snapshot survives, and busy keys do not hold up the others.
func TestConcurrentWriters(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("busy", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k/5")}})
		w.put(ks, series(600, "k/%d=old"))
		want, at := w.records(ks), w.now()
		w.put(ks, series(600, "k/%d=bad")+series(300, "k/%d")+series(50, "new/%d=bad"))

		var writers sync.WaitGroup
		finished := false
		var mu sync.Mutex
		write := func(keys ...string) {
			for round := 0; ; round++ {
				for _, key := range keys {
					_, err := ks.Put(w.ctx, []byte(key), []byte("mine"))
					require.NoError(w, err)
				}
				mu.Lock()
				stop := finished
				mu.Unlock()
				if stop || len(keys) > 1 {
					return
				}
			}
		}
		start := sync.OnceFunc(func() {
			w.put(ks, "k/599")
			writers.Go(func() { write("k/99") })
			for i := range 10 {
				keys := []string{fmt.Sprint("k/9", i), fmt.Sprint("k/50", i), fmt.Sprint("new/", i)}
				writers.Go(func() { write(keys...) })
				for _, key := range keys {
					want[key] = "mine"
				}
			}
			delete(want, "k/599")
		})
		begun := time.Now()
		r := w.apply(rewind.Options{Keyspace: "busy", At: at, Rate: 1000, Progress: func(int64) { start() }})
		require.InDelta(w, 0.65, time.Since(begun).Seconds(), 0.15, "fake seconds for 650 keys at the rate")
		mu.Lock()
		finished = true
		mu.Unlock()
		writers.Wait()
		require.Equal(w, want, w.records(ks))
		require.Equal(w, "back=290 reverted=289 deleted=40 overtaken=31", summary(r))
	}, locustest.Nodes(3))
}

func TestInterruptionAndOutage(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("orders", client.KeyspaceOptions{})
		w.put(ks, series(400, "%d=1"))
		want, o := w.records(ks), rewind.Options{Keyspace: "orders", At: w.now(), Rate: 100}
		w.put(ks, series(400, "%d"))

		ctx, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()
		first, err := rewind.Apply(ctx, w.DB, o)
		require.Error(w, err)
		require.InDelta(w, 100, first.PutBack.Records, 20)

		db, err := client.Open(w.ctx, client.Options{Addrs: w.Addrs(), Dial: w.Dial, Timeout: time.Second})
		require.NoError(w, err)
		defer db.Close()
		link := w.ClientLink(w.Nodes[0])
		time.AfterFunc(time.Second, link.Cut)
		time.AfterFunc(5*time.Second, link.Heal)
		notes := make(chan string, 100)
		o.Note = func(text string) { notes <- text }
		second, err := rewind.Apply(w.ctx, db, o)
		require.NoError(w, err)
		require.EqualValues(w, 400, second.PutBack.Records+second.Unchanged, summary(second))
		require.Equal(w, want, w.records(ks))
		require.Len(w, notes, 1)
	})
}

// faulty is a source whose first scan fails after two records.
type faulty struct {
	snapshot *client.SnapshotKeyspace
	info     client.KeyspaceInfo
	err      error
}

func (f *faulty) Keyspace(name string) (client.KeyspaceInfo, bool) {
	return f.info, name == f.info.Name
}

func (f *faulty) Scan(ctx context.Context, part client.RangeInfo) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		n := 0
		for item, err := range f.snapshot.Scan(ctx, f.snapshot.RangeSpan(part)) {
			n++
			if n == 3 && f.err != nil {
				err, f.err = f.err, nil
			}
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}

// TestFailingSource: records that could not be read must not count as absent, and so be deleted.
func TestFailingSource(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("hashed", client.KeyspaceOptions{Partition: client.PartitionHash})
		w.put(ks, series(300, "%d=1"))
		s, err := w.DB.Snapshot(w.ctx)
		require.NoError(w, err)
		damaged := errors.New("damaged")
		source := &faulty{s.Keyspace("hashed"), client.KeyspaceInfo{Name: "hashed"}, damaged}
		o := rewind.Options{Keyspace: "hashed", Source: source}
		_, err = rewind.Apply(w.ctx, w.DB, o)
		require.ErrorContains(w, err, "partitioned differently")

		source.info.Partition = client.PartitionHash
		_, err = rewind.Apply(w.ctx, w.DB, o)
		require.ErrorIs(w, err, damaged)
		source.err = &client.OverloadedError{}
		require.Equal(w, "unchanged=300", summary(w.apply(o)))
	})
}

func TestTriggerKeepsItsTotal(t *testing.T) {
	sum := udf.Procedure("sum", func(_ context.Context, tx txn.Tx, c udf.Change) (bool, error) {
		after, _ := strconv.ParseInt(string(c.Value), 10, 64)
		before, _ := strconv.ParseInt(string(c.Previous), 10, 64)
		return true, tx.Add("totals", []byte("total"), after-before)
	}, udf.Keyspaces("totals"))
	inWorld(t, func(w world) {
		ks, totals := w.create("sales", client.KeyspaceOptions{}), w.create("totals", client.KeyspaceOptions{})
		_, err := w.DB.CreateTrigger(w.ctx, "sum", client.Trigger{On: ks.All(), Run: "sum", Previous: true})
		require.NoError(w, err)
		total := func() string {
			time.Sleep(5 * time.Second)
			return w.records(totals)["total"]
		}
		w.put(ks, series(40, "%d=10"))
		require.Equal(w, "400", total())
		at := w.now()
		w.put(ks, series(30, "%d")+"39=1 new=5")
		require.Equal(w, "96", total())
		require.Equal(w, "back=30 reverted=1 deleted=1 unchanged=9", summary(w.apply(rewind.Options{Keyspace: "sales", At: at})))
		require.Equal(w, "400", total())
	}, locustest.Functions(sum))
}

func TestO17LocksAreNotRewound(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("shared", client.KeyspaceOptions{})
		acquire := func(name string) *lock.Lease {
			l, err := lock.NewMutex(ks, name, lock.Options{}).Lock(w.ctx)
			require.NoError(w, err)
			return l
		}
		w.put(ks, "lock/door/queue=mine")
		first := acquire("leader")
		at := w.now()
		require.NoError(w, first.Unlock(w.ctx))
		second := acquire("other")
		defer second.Unlock(w.ctx)
		w.put(ks, "lock/door/queue")
		want := w.records(ks)
		want["lock/door/queue"] = "mine"

		r := w.apply(rewind.Options{Keyspace: "shared", At: at})
		require.Equal(w, "back=1 locks=4", summary(r))
		require.Equal(w, want, w.records(ks))
	})
}

func TestQueuesAreRefused(t *testing.T) {
	inWorld(t, func(w world) {
		require.NoError(w, queue.CreateKeyspace(w.ctx, w.DB, "work"))
		ks := w.DB.Keyspace("work")
		q, err := queue.Open(w.ctx, w.DB, "work", "mail", queue.Options{})
		require.NoError(w, err)
		defer q.Close()
		_, err = q.Enqueue(w.ctx, []byte("hello"))
		require.NoError(w, err)
		lookalikes := map[string]string{"ann/state": "1", "ann/job/" + strings.Repeat("a", 32): "1"}
		for key := range lookalikes {
			w.put(ks, key+"=1")
		}
		at := w.now()
		for key := range w.records(ks) {
			w.put(ks, key)
		}
		r, err := rewind.Apply(w.ctx, w.DB, rewind.Options{Keyspace: "work", At: at})
		require.ErrorIs(w, err, rewind.ErrIncomplete)
		require.Equal(w, "back=2 refused=4", summary(r))
		require.Len(w, r.Problems, 1)
		require.ErrorContains(w, r.Problems[0].Err, `the queue "mail"`)
		require.Equal(w, lookalikes, w.records(ks))
	})
}

func TestRefusals(t *testing.T) {
	inWorld(t, func(w world) {
		w.put(w.create("again", client.KeyspaceOptions{}), "old=1")
		at := w.now()
		require.NoError(w, w.DB.DropKeyspace(w.ctx, "again"))
		ks := w.create("again", client.KeyspaceOptions{})
		w.put(ks, "new=1")
		_, err := rewind.Apply(w.ctx, w.DB, rewind.Options{Keyspace: "again", At: at})
		require.ErrorAs(w, err, new(*client.TimestampUnavailableError), "the name meant another keyspace then")

		for want, o := range map[string]rewind.Options{
			"needs At or Source": {Keyspace: "again"},
			"in the future":      {Keyspace: "again", At: w.now().Add(time.Minute)},
			"restore REPO --at":  {Keyspace: "gone", At: at},
			"cannot be combined": {Keyspace: "again", At: at, Prefix: []byte("a"), End: []byte("b")},
			"is not before":      {Keyspace: "again", At: at, Start: []byte("b"), End: []byte("a")},
			"is not in keyspace": {Keyspace: "again", At: at, Table: "other"},
			"again does not":     {Keyspace: "again", At: at, Table: "again"},
		} {
			_, err := rewind.Apply(w.ctx, w.DB, o)
			require.ErrorContains(w, err, want)
		}
		require.Equal(w, map[string]string{"new": "1"}, w.records(ks))
	})
}

// TestHistoryIsHeld: a rewind takes longer than the retention window and than one hold.
func TestHistoryIsHeld(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("slow", client.KeyspaceOptions{})
		w.put(ks, series(200, "%d=1"))
		at := w.now()
		w.put(ks, series(200, "%d"))
		readOld := func() error {
			w.put(ks, "other=1")
			time.Sleep(time.Minute)
			_, err := ks.Get(w.ctx, []byte("0"), client.AtTimestamp(at))
			return err
		}
		w.apply(rewind.Options{Keyspace: "slow", At: at, Progress: func(int64) {
			time.Sleep(11 * time.Minute)
			require.NoError(w, readOld())
		}})
		require.ErrorAs(w, readOld(), new(*client.TimestampUnavailableError))
	}, locustest.Configure(func(_ int, o *server.Options) { o.Retention = 5 * time.Second }))
}

// TestLimitedUser has a rate limit, and gets no hold.
func TestLimitedUser(t *testing.T) {
	inWorld(t, func(w world) {
		ks := w.create("limited", client.KeyspaceOptions{})
		w.put(ks, series(400, "%d=1"))
		at := w.now()
		w.put(ks, series(400, "%d"))
		db := w.User(w.T, "ann", client.Grant{Permission: client.PermissionRead, Keyspace: "limited"},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "limited"})
		err := parallel.All(1100, func(int) error {
			_, err := db.Snapshot(w.ctx, client.AtTimestamp(at), client.Hold(time.Hour))
			return err
		})
		require.ErrorAs(w, err, new(*client.LimitError))
		_, err = w.DB.Auth().SetLimits(w.ctx, "ann", client.UserLimits{RequestsPerSecond: 50})
		require.NoError(w, err)
		r, err := rewind.Apply(w.ctx, db, rewind.Options{Keyspace: "limited", At: at})
		require.NoError(w, err)
		require.Equal(w, "back=400", summary(r))
	}, locustest.Permissions())
}
