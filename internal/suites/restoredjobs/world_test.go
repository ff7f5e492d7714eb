//go:build integration

package restoredjobs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// world is a cluster and a repository. Keys have the form group/name, and values the form {"n":1}.
type world struct {
	*testing.T
	db   *client.DB
	repo *backup.Repository
	dir  string // of repo
	// failing makes the function "log" fail on the keys of the group "g3".
	failing atomic.Bool
}

func newWorld(t *testing.T, options ...locustest.Option) *world {
	w := &world{T: t, dir: filepath.Join(t.TempDir(), "backups")}
	repo, err := backup.Open(w.dir, backup.Options{})
	require.NoError(t, err)
	w.repo, w.db = repo, locustest.New(t, append(options, locustest.Functions(w.functions()...))...).DB
	return w
}

func (w *world) functions() []udf.Function {
	// log keeps a digest of all changes of a key, in order, next to the key.
	log := func(tx udf.Tx, c udf.Change) (any, error) {
		if w.failing.Load() && bytes.HasPrefix(c.Key, []byte("g3/")) {
			return nil, errors.New("failing")
		}
		key := []byte(string(c.Key) + ".log")
		old, _, err := tx.Get(key)
		return nil, errors.Join(err, tx.Put(key, fmt.Appendf(nil, "%.6x", sha256.Sum256(c.AppendJSON(old)))))
	}
	add := func(tx udf.Tx, key []byte, delta int64) (any, error) {
		old, _, err := tx.Get(key)
		n, _ := strconv.ParseInt(string(old), 10, 64)
		return nil, errors.Join(err, tx.Put(key, strconv.AppendInt(nil, n+delta, 10)))
	}
	delta := func(c udf.Change) int64 { return amount(c.Value) - amount(c.Previous) }
	return []udf.Function{
		udf.ReadWrite("log", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) { return log(tx, c) }),
		udf.ReadWrite("log-values", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
			c.Timestamp = 0
			return log(tx, c)
		}),
		udf.ReadWrite("add", func(_ context.Context, tx udf.Tx, n int64) (any, error) { return add(tx, tx.Call().Key, n) }),
		udf.ReadWrite("total", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
			return add(tx, []byte(string(c.Key[:3])+"total"), delta(c))
		}),
		udf.ReadWrite("send", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
			return nil, udf.Send(tx, "totals", []byte("send"), "add", delta(c))
		}),
		udf.Procedure("procedure", func(_ context.Context, tx txn.Tx, c udf.Change) (any, error) {
			return nil, tx.Add("totals", []byte("procedure"), delta(c))
		}, udf.Keyspaces("totals")),
	}
}

func amount(value []byte) int64 {
	var v struct{ N int64 }
	_ = json.Unmarshal(value, &v) // other values count as 0
	return v.N
}

func (w *world) ok(_ any, err error) { w.Helper(); require.NoError(w, err) }

func (w *world) keyspace(name string) *client.Keyspace {
	require.NoError(w, w.db.CreateKeyspace(w.Context(), name, client.KeyspaceOptions{
		Group: client.GroupRule{Delimiter: '/', Depth: 1}, SplitAt: [][]byte{[]byte("g5/")},
	}))
	return w.db.Keyspace(name)
}

// trigger creates a keyspace, and a trigger of the same name on it.
func (w *world) trigger(name string, t client.Trigger) *client.Keyspace {
	ks := w.keyspace(name)
	t.On = ks.All()
	w.ok(w.db.CreateTrigger(w.Context(), name, t))
	return ks
}

// write makes random puts and deletes of few keys in each keyspace.
func (w *world) write(random *rand.Rand, n int, keyspaces ...string) {
	for range n {
		key, value := fmt.Appendf(nil, "g%d/%d", random.IntN(10), random.IntN(4)), fmt.Appendf(nil, `{"n":%d}`, random.IntN(100))
		kind := random.IntN(10)
		for _, name := range keyspaces {
			ks := w.db.Keyspace(name)
			switch kind {
			case 0, 1:
				w.ok(ks.Delete(w.Context(), key))
			case 2:
				w.ok(ks.Put(w.Context(), key, nil))
			default:
				w.ok(ks.Put(w.Context(), key, value))
			}
		}
	}
}

func (w *world) pause(jobs ...string) {
	for _, id := range jobs {
		require.NoError(w, w.db.Job(id).Pause(w.Context()))
	}
}

// resume resumes jobs, and waits until they have nothing left to do.
func (w *world) resume(jobs ...string) {
	for _, id := range jobs {
		require.NoError(w, w.db.Job(id).Resume(w.Context()))
	}
	w.settle(jobs...)
}

func (w *world) settle(jobs ...string) {
	for _, id := range jobs {
		require.Eventually(w, func() bool { return w.status(id).Lag == 0 }, time.Minute, 100*time.Millisecond, id)
	}
	time.Sleep(time.Second) // for messages
}

func (w *world) status(id string) client.JobStatus {
	s, err := w.db.Job(id).Status(w.Context())
	require.NoError(w, err)
	return s
}

func (w *world) backup() string {
	list, _ := w.repo.List(w.Context())
	info, err := backup.Create(w.Context(), w.db, w.repo, backup.CreateOptions{Init: len(list) == 0})
	require.NoError(w, err)
	return info.ID
}

// restore restores from a repository, and requires all jobs to continue.
func (w *world) restore(from *world, id string, o backup.RestoreOptions) backup.Restored {
	w.Helper()
	o.Replace = true
	o.PauseJobs = !o.ResumeJobs
	done, err := backup.Restore(w.Context(), w.db, from.repo, id, o)
	require.NoError(w, err)
	require.NotEmpty(w, done.Jobs, "%v", done.Omitted)
	for _, j := range done.Jobs {
		require.True(w, j.Continues, "%+v", j)
	}
	return done
}

func (w *world) content(keyspace string) map[string]string {
	ks, all := w.db.Keyspace(keyspace), make(map[string]string)
	for item, err := range ks.Scan(w.Context(), ks.All()) {
		require.NoError(w, err)
		all[string(item.Key)] = string(item.Value)
	}
	return all
}

// sums returns the sum of a keyspace's amounts, and that of its records "total".
func (w *world) sums(keyspace string) (amounts, totals int64) {
	for key, value := range w.content(keyspace) {
		if strings.HasSuffix(key, "/total") {
			n, _ := strconv.ParseInt(value, 10, 64)
			totals += n
		}
		amounts += amount([]byte(value))
	}
	return amounts, totals
}
