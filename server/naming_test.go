//go:build integration

package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/sink"
)

// filledKeyspace creates a keyspace in which the keys a, b and c have one value.
func filledKeyspace(t *testing.T, db *client.DB, name, value string) *client.Keyspace {
	t.Helper()
	require.NoError(t, db.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{}))
	for _, key := range []string{"a", "b", "c"} {
		_, err := db.Keyspace(name).Put(t.Context(), []byte(key), []byte(value))
		require.NoError(t, err)
	}
	return db.Keyspace(name)
}

// replaceByRestored gives the keyspace restored-NAME the name NAME.
func replaceByRestored(t *testing.T, db *client.DB, name string) {
	t.Helper()
	old, err := db.Keyspace(name).Info(t.Context())
	require.NoError(t, err)
	require.NoError(t, db.RenameKeyspace(t.Context(), "restored-"+name, name, client.RenameOptions{Replace: old.ID}))
}

// scannedValues concatenates the values of a keyspace, which it reads one page each.
func scannedValues(ctx context.Context, ks *client.Keyspace, opts ...client.ReadOption) (values string, _ error) {
	for item, err := range ks.Scan(ctx, ks.All(), append(opts, client.PageBytes(1))...) {
		if err != nil {
			return "", err
		}
		values += string(item.Value)
	}
	return values, nil
}

// Without the guard, these reads return the records of the new keyspace, or none, and no error.
func TestTimestampsOfAReplacedKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{startNode(t, testOptions(t, t.TempDir()))}), t.Context()
		filledKeyspace(t, db, "restored-renamed", "9")
		for name, replace := range map[string]func(){
			"renamed": func() { replaceByRestored(t, db, "renamed") },
			"recreated": func() {
				require.NoError(t, db.DropKeyspace(ctx, "recreated"))
				filledKeyspace(t, db, "recreated", "9")
			},
		} {
			ks, key := filledKeyspace(t, db, name, "5"), []byte("a")
			item, err := ks.Get(ctx, key)
			require.NoError(t, err)
			held, err := db.Snapshot(ctx, client.Hold(time.Minute))
			require.NoError(t, err)
			at, position := client.AtTimestamp(held.Timestamp()), positionNow(t, ks)
			refused := func(_ any, err error) {
				t.Helper()
				assert.ErrorAs(t, err, new(*client.TimestampUnavailableError), name)
				assert.ErrorContains(t, err, fmt.Sprintf("keyspace %q has been replaced", name))
			}
			refused(db.View(ctx, func(tx *client.ReadTx) error {
				replace()
				_, err := tx.Get(ks.Key(key))
				return err
			}))
			refused(ks.Get(ctx, key, at))
			refused(ks.GetMany(ctx, [][]byte{key, []byte("b")}, at))
			refused(scannedValues(ctx, ks, at))
			refused(db.Query(ctx, ks.All(), client.Query{Aggregates: []string{"count()"}}, at))
			refused(ks.Watch(ctx, ks.All(), client.From(held.Timestamp())))
			refused(ks.Watch(ctx, ks.All(), client.From(held.Timestamp()), client.Existing()))
			require.ErrorContains(t, resumeAt(ctx, ks, position), "dropped or replaced")
			_, err = ks.Put(ctx, key, nil, client.IfTimestamp(item.Timestamp))
			require.ErrorAs(t, err, new(*client.ConditionError))
			require.NoError(t, held.Close())
		}

		// The first keyspace of a name was empty before it existed.
		before, err := db.Snapshot(ctx)
		require.NoError(t, err)
		values, err := scannedValues(ctx, filledKeyspace(t, db, "first", "1"), client.AtTimestamp(before.Timestamp()))
		require.NoError(t, err)
		require.Empty(t, values)
	})
}

// The last entry of an idle range is older than the rename. The timestamps that it hands out must be usable anyway.
func TestIdleRangeOfARenamedKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{startNode(t, testOptions(t, t.TempDir()))}), t.Context()
		renamed := func() *client.Keyspace {
			filledKeyspace(t, db, "restored-default", "9")
			replaceByRestored(t, db, "default")
			return db.Keyspace("default")
		}
		for _, opts := range [][]client.ReadOption{nil, {client.MaxStaleness(time.Minute)}, {client.Eventual()}} {
			values, err := scannedValues(ctx, renamed(), opts...)
			require.NoError(t, err)
			require.Equal(t, "999", values)
		}
		ks := renamed()
		position := positionNow(t, ks)
		_, err := ks.Put(ctx, []byte("a"), nil)
		require.NoError(t, err)
		require.NoError(t, resumeAt(ctx, ks, position))
	})
}

// Nodes learn of a rename at different times. No timestamp may have two answers, also if it is taken meanwhile.
func TestSnapshotsDuringARename(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := startCluster(t, 3), t.Context()
		db := openClient(t, c.nodes())
		filledKeyspace(t, db, "p", "0")
		var answers sync.Map
		read := func(ks *client.Keyspace, at client.Timestamp) {
			item, err := ks.Get(ctx, []byte("a"), client.AtTimestamp(at))
			if !errors.As(err, new(*client.TimestampUnavailableError)) && assert.NoError(t, err) {
				first, _ := answers.LoadOrStore(at, string(item.Value))
				assert.Equal(t, first, string(item.Value), "at %s", at)
			}
		}
		for round := range 3 {
			filledKeyspace(t, db, "restored-p", fmt.Sprint(round+1))
			before, err := db.Snapshot(ctx)
			require.NoError(t, err)
			read(db.Keyspace("p"), before.Timestamp())
			var stop atomic.Bool
			var readers sync.WaitGroup
			for _, n := range c.nodes() {
				ks := openClient(t, []*node{n}).Keyspace("p")
				readers.Go(func() {
					for !stop.Load() && !t.Failed() {
						read(ks, before.Timestamp())
						read(ks, client.Timestamp(n.clock.Now()))
					}
				})
			}
			replaceByRestored(t, db, "p")
			stop.Store(true)
			readers.Wait()
			for at := range answers.Range {
				read(db.Keyspace("p"), at.(client.Timestamp))
			}
		}
	})
}

// A sink that is restarted after a restore must not begin at the present unless a user says so.
func TestASinkOfAReplacedKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		db := openClient(t, []*node{n})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		ks := filledKeyspace(t, db, "u", "0")
		job := db.Job("crm")
		got := make(channelReceiver, 100)
		done := make(chan error, 1)
		span := ks.Prefix([]byte("a"))
		replace := func(value string) {
			filledKeyspace(t, db, "restored-u", value)
			replaceByRestored(t, db, "u")
		}
		restart := func() {
			go func() { done <- sink.Run(ctx, ks, span, got, sink.Options{Name: job.ID(), Takeover: time.Second}) }()
			eventually(t, "the sink is paused", func() bool {
				status, err := job.Status(ctx)
				return err == nil && status.State == client.JobPaused
			})
			require.ErrorContains(t, job.Wait(ctx), `keyspace "u" was replaced`)
		}
		next := func() string {
			select {
			case value := <-got:
				return value
			case err := <-done:
				return fmt.Sprint("the sink has ended: ", err)
			}
		}

		_, err := ks.OpenSink(ctx, job.ID(), span, client.SinkOptions{Target: got.Target()})
		require.NoError(t, err)
		eventually(t, "a sink without a process lags", func() bool { return n.jobs.Consumers().SinkLag > 0 })
		replace("1")
		restart()
		require.ErrorContains(t, job.Resume(ctx), "resume it with --existing")
		require.ErrorAs(t, job.Wait(ctx), new(*client.TimestampUnavailableError))
		require.Empty(t, got)
		require.NoError(t, job.Resume(ctx, client.FromExisting()))
		require.Equal(t, "1", next())

		replace("2")
		require.ErrorAs(t, <-done, new(*client.KeyspaceNotFoundError))
		eventually(t, "the sink is orphaned", func() bool { return n.jobs.Consumers().Orphaned == 1 })
		restart()
		require.NoError(t, job.Resume(ctx, client.FromNow()))
		eventually(t, "a new change arrives", func() bool {
			_, err := ks.Put(ctx, []byte("a"), []byte("3"))
			require.NoError(t, err)
			return len(got) > 0
		})
		require.Equal(t, "3", next())
		cancel()
		require.NoError(t, <-done)
	})
}

func TestRedisCursorOfAReplacedKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.RedisListen, o.RedisKeyspace = "127.0.0.1:0", "r"
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		filledKeyspace(t, db, "r", "old")
		filledKeyspace(t, db, "restored-r", "new")
		next := "SCAN " + strings.Fields(redisSays(t, dialRedis(t, n), "SCAN 0 COUNT 1"))[2]
		require.Contains(t, redisSays(t, dialRedis(t, n), next), "\r\nb\r\n")
		replaceByRestored(t, db, "r")
		require.Contains(t, redisSays(t, dialRedis(t, n), next), "the keyspace has been replaced")
	})
}
