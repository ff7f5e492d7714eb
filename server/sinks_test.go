//go:build integration

package server

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/sink"
)

// channelReceiver is a receiver that passes on the values that it gets.
type channelReceiver chan string

func (channelReceiver) Target() string { return "a channel" }

func (r channelReceiver) Send(_ context.Context, changes []client.Change) error {
	for _, c := range changes {
		r <- string(c.Value)
	}
	return nil
}

// A sink whose position has left the retention window never skips changes by itself: its job pauses until a user lets it begin
// anew.
func TestASinkThatHasLostChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.Retention, o.checkpointTicks = time.Second, 10
		db := openClient(t, []*node{startNode(t, o)})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		ks := db.Keyspace("default")
		job := db.Job("late")
		got := make(channelReceiver, 100)
		old := positionNow(t, ks)
		outlive(t, ks, old)
		_, err := ks.Put(ctx, []byte("k"), []byte("last"))
		require.NoError(t, err)
		earlier, err := ks.OpenSink(ctx, job.ID(), ks.All(), client.SinkOptions{Target: got.Target()})
		require.NoError(t, err)
		_, _, err = earlier.Claim(ctx)
		require.NoError(t, err)
		_, err = earlier.Report(ctx, client.SinkReport{Position: old, Release: true})
		require.NoError(t, err)

		done := make(chan error, 1)
		go func() { done <- sink.Run(ctx, ks, ks.All(), got, sink.Options{Name: job.ID(), Takeover: time.Second}) }()
		require.ErrorAs(t, job.Wait(ctx), new(*client.TimestampUnavailableError))
		require.ErrorContains(t, job.Resume(ctx), "resume it with --existing")
		require.ErrorAs(t, job.Wait(ctx), new(*client.TimestampUnavailableError))
		require.Empty(t, got)
		require.NoError(t, job.Resume(ctx, client.FromExisting()))
		select {
		case value := <-got:
			require.Equal(t, "last", value)
		case err := <-done:
			t.Fatalf("the sink has ended: %v", err)
		}
		status, err := job.Status(ctx)
		require.NoError(t, err)
		require.NoError(t, status.Err)
		cancel()
		require.NoError(t, <-done)
	})
}

// The position of a sink is held, also after its process has ended.
func TestASinkOutlastsTheRetentionWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.Retention, o.checkpointTicks = time.Second, 10
		ks, ctx := openClient(t, []*node{startNode(t, o)}).Keyspace("default"), t.Context()
		process, err := ks.OpenSink(ctx, "held", ks.All(), client.SinkOptions{})
		require.NoError(t, err)
		_, _, err = process.Claim(ctx)
		require.NoError(t, err)
		_, err = ks.Put(ctx, []byte("k"), nil)
		require.NoError(t, err)
		saved := positionNow(t, ks)
		_, err = process.Report(ctx, client.SinkReport{Position: saved})
		require.NoError(t, err)
		_, err = process.Report(ctx, client.SinkReport{Release: true})
		require.NoError(t, err)
		eventually(t, "three retention windows have passed", func() bool {
			_, err := ks.Put(ctx, []byte("k"), nil)
			require.NoError(t, err)
			return time.Since(saved.Timestamp().Time()) > 3*o.Retention
		})
		require.NoError(t, resumeAt(ctx, ks, saved))
	})
}

func positionNow(t *testing.T, ks *client.Keyspace) client.Position {
	w, err := ks.Watch(t.Context(), ks.All())
	require.NoError(t, err)
	defer w.Close()
	return w.Position()
}

// outlive writes until a position is too old.
func outlive(t *testing.T, ks *client.Keyspace, p client.Position) {
	eventually(t, "the position is too old", func() bool {
		_, err := ks.Put(t.Context(), []byte("k"), []byte("later"))
		require.NoError(t, err)
		return errors.As(resumeAt(t.Context(), ks, p), new(*client.TimestampUnavailableError))
	})
}

// resumeAt returns the error of reading the first change behind a position.
func resumeAt(ctx context.Context, ks *client.Keyspace, p client.Position) error {
	w, err := ks.Watch(ctx, ks.All(), client.Resume(p))
	if err != nil {
		return err
	}
	defer w.Close()
	for _, err = range w.Changes() {
		break
	}
	return err
}
