package features

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// mark returns a text that marks finds. The name also comes first, so prefix compression of keys leaves the rest whole.
func mark(name string) []byte { return fmt.Appendf(nil, "%s~MARK~%[1]s~", name) }

var markPattern = regexp.MustCompile(`~MARK~([a-z-]+)~`)

// marks searches every file of every node, and returns the files that have each mark.
func (w *world) marks() map[string][]string {
	synctest.Wait() // no file changes meanwhile
	found := map[string][]string{}
	for _, n := range w.Nodes {
		require.NoError(w.t, filepath.WalkDir(n.Options.Data, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			return inChunks(path, func(chunk []byte) {
				for _, m := range markPattern.FindAllSubmatch(chunk, -1) {
					found[string(m[1])] = slices.Compact(append(found[string(m[1])], path))
				}
			})
		}))
	}
	return found
}

// inChunks reads a file in overlapping chunks. It skips holes, because the sparse files are large.
func inChunks(path string, visit func([]byte)) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	const step, overlap = 256 << 10, 64
	chunk := make([]byte, step+overlap)
	for at, n := int64(0), 0; err == nil; at += step {
		if at, err = f.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return nil
		} else if err != nil {
			return err
		}
		n, err = f.ReadAt(chunk, at)
		visit(chunk[:n])
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// requireMarks checks that the files have exactly the named marks.
func (w *world) requireMarks(names ...string) {
	w.t.Helper()
	found := w.marks()
	require.ElementsMatch(w.t, names, slices.Collect(maps.Keys(found)), "%v", found)
}

// shortWindow is the retention window of inErasableWorld.
const shortWindow = 10 * time.Second

// inErasableWorld is like inWorld, with a short retention window and uncompressed files.
func inErasableWorld(t *testing.T, test func(*testing.T, *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		take := udf.Procedure("take", func(_ context.Context, tx txn.Tx, name string) (string, error) {
			return string(mark(name)), tx.Add("default", []byte("taken"), 1)
		}, udf.Keyspaces("default"))
		c := locustest.New(t, locustest.Nodes(3), locustest.Functions(take),
			locustest.Configure(func(_ int, o *server.Options) {
				o.Retention = shortWindow
				o.MergeAfter = shortWindow
				o.Compression = "none"
				o.Zone = cmp.Or(o.Zone, "old")
			}))
		ctx, cancel := context.WithTimeout(simnet.Context(t), 15*time.Minute)
		defer cancel()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "data", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
		test(t, &world{Cluster: c, t: t, ctx: ctx, ks: c.DB.Keyspace("data")})
	})
}

// ok checks the error of a call whose result does not matter.
func (w *world) ok(_ any, err error) {
	w.t.Helper()
	require.NoError(w.t, err)
}

// awaitErasure waits until the state of erasures meets a condition.
func (w *world) awaitErasure(met func(client.Erasure) bool) (e client.Erasure) {
	w.t.Helper()
	for ; ; time.Sleep(time.Second) {
		status, err := w.DB.Status(w.ctx)
		require.NoError(w.t, err, "%+v", e)
		if e = status.Erasure; status.LocalView == nil && met(e) {
			return e
		}
	}
}

func fulfilled(e client.Erasure) bool { return e.Requested != 0 && e.ErasedBefore >= e.Requested }

// keepBusy writes with a second client until stop is called. No request may fail or take a second.
func (w *world) keepBusy() (stop func()) {
	db, err := client.Open(w.ctx, client.Options{Addrs: w.Addrs(), Dial: w.Dial, Timeout: time.Second})
	require.NoError(w.t, err)
	ctx, cancel := context.WithCancel(w.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for retry.Sleep(ctx, 300*time.Millisecond) == nil {
			_, err := db.Keyspace("data").Put(context.Background(), []byte("busy"), nil)
			assert.NoError(w.t, err)
		}
		assert.NoError(w.t, db.Close())
	})
	return func() { cancel(); wg.Wait() }
}

func TestAnErasureLeavesOnlyLiveDataInTheFiles(t *testing.T) {
	inErasableWorld(t, func(t *testing.T, w *world) {
		// Results are kept until the deadlines of their requests, and an erasure waits for that.
		ctx, cancel := context.WithTimeout(w.ctx, 10*time.Second)
		defer cancel()
		db, ks := w.DB, w.ks
		w.ok(ks.Put(ctx, mark("key"), mark("value")))
		w.ok(ks.Delete(ctx, mark("key")))
		w.ok(ks.Put(ctx, mark("expired-key"), mark("expired"), client.TTL(time.Millisecond)))
		w.ok(ks.Put(ctx, []byte("a"), mark("overwritten")))
		for _, name := range []string{"transaction", "live"} {
			w.ok(db.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(ks.Key([]byte("a")), mark(name))
				tx.Put(ks.Key([]byte("z")), mark(name))
				return nil
			}))
		}

		take, home := client.NewFunc[string, string]("take"), db.Keyspace("default").Home([]byte("taken"))
		w.ok(take.Call(ctx, home, "result"))

		require.NoError(t, db.CreateKeyspace(ctx, "dropped", client.KeyspaceOptions{}))
		w.ok(db.Keyspace("dropped").Put(ctx, mark("keyspace-key"), mark("keyspace")))
		require.NoError(t, db.DropKeyspace(ctx, "dropped"))

		type person struct{ ID, Mail string }
		for _, name := range []string{"index", "table"} {
			people := table.MustDefine[person](name, []string{"ID"}, table.Index{Name: "by-mail", Fields: []string{"Mail"}})
			require.NoError(t, tabledb.Create(ctx, db, people))
			w.ok(db.Transact(ctx, func(tx *client.Tx) error { return people.Put(tx.Portable(), person{"ann", string(mark(name))}) }))
			if name == "index" {
				w.ok(db.Transact(ctx, func(tx *client.Tx) error { return people.Delete(tx.Portable(), "ann") }))
			} else {
				require.NoError(t, tabledb.Drop(ctx, db, people))
			}
		}

		require.NoError(t, queue.CreateKeyspace(ctx, db, "queues"))
		q, err := queue.Open(ctx, db, "queues", "mail", queue.Options{})
		require.NoError(t, err)
		defer q.Close()
		w.ok(q.Enqueue(ctx, mark("job")))
		job, err := q.Claim(ctx)
		require.NoError(t, err)
		require.NoError(t, job.Ack(ctx))

		reports := filepath.Join(w.Nodes[1].Options.Data, "damage")
		require.NoError(t, os.Mkdir(reports, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(reports, hlc.FromTime(time.Now()).String()+"-r4.json"), mark("report"), 0o600))

		w.requireMarks("live", "key", "value", "expired-key", "expired", "overwritten", "transaction", "result",
			"keyspace-key", "keyspace", "index", "table", "job", "report")
		defer w.keepBusy()()
		w.ok(db.Erase(ctx))
		w.awaitErasure(fulfilled)
		w.requireMarks("live")
		require.Equal(t, []string{"a=" + string(mark("live")), "busy=", "z=" + string(mark("live"))}, w.records(ks))
	})
}
