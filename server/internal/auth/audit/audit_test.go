package audit

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func read(t *testing.T, name string) (events []Event) {
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	for line := range bytes.Lines(text) {
		var e Event
		require.NoError(t, json.Unmarshal(line, &e))
		events = append(events, e)
	}
	return events
}

func TestEveryRefusalIsWrittenOrCounted(t *testing.T) {
	name := filepath.Join(t.TempDir(), "audit")
	l, err := Open(name, slog.Default())
	require.NoError(t, err)
	const refusals = 100_000
	for range refusals {
		l.RecordRefusal(Event{User: "a\nb"})
	}
	require.NoError(t, l.Close())
	events, total := read(t, name), uint64(0)
	for _, e := range events {
		total += max(e.Count, 1)
	}
	require.Equal(t, uint64(refusals), total)
	require.Less(t, len(events), refusals/10)
}

func TestRotationAndFailure(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	require.NoError(t, os.Mkdir(dir, 0o700))
	name := filepath.Join(dir, "audit")
	var fallback bytes.Buffer
	l, err := Open(name, slog.New(slog.NewTextHandler(&fallback, nil)))
	require.NoError(t, err)
	l.Record(Event{Action: "first"})
	require.NoError(t, os.Rename(name, name+".1"))
	l.Record(Event{Action: "second"})
	require.Len(t, read(t, name+".1"), 1)
	require.Equal(t, "second", read(t, name)[0].Action)

	require.NoError(t, os.RemoveAll(dir))
	l.Record(Event{Action: "third"})
	require.Contains(t, fallback.String(), "third")
	require.Equal(t, uint64(1), l.Failures())
	require.NoError(t, os.Mkdir(dir, 0o700))
	l.Record(Event{Action: "fourth"})
	require.NoError(t, l.Close())
	require.Equal(t, "fourth", read(t, name)[0].Action)
}

func TestCountsByMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name, began := filepath.Join(t.TempDir(), "audit"), time.Now().UTC()
		l, err := Open(name, slog.Default())
		require.NoError(t, err)
		for range 10 {
			l.Count("ann", "get", "orders")
			time.Sleep(7 * time.Second)
		}
		first := Event{Time: began, User: "ann", Action: "get", Keyspace: "orders", Outcome: Counted, Count: 9}
		require.Equal(t, []Event{first}, read(t, name))
		require.NoError(t, l.Close())
		second := first
		second.Time, second.Count = began.Add(time.Minute), 1
		require.Equal(t, []Event{first, second}, read(t, name))
	})
}

func TestCountsAreBounded(t *testing.T) {
	var l Log
	l.counts.by = make(map[countKey]uint64)
	for i := range maxCounts + 5 {
		l.Count(strconv.Itoa(i), "get", "orders")
	}
	require.Len(t, l.counts.by, maxCounts+1)
	require.EqualValues(t, 5, l.counts.by[countKey{action: "get"}])
}

func TestOnlyCountsGoToTheNodesLog(t *testing.T) {
	var fallback bytes.Buffer
	l, err := Open("", slog.New(slog.NewTextHandler(&fallback, nil)))
	require.NoError(t, err)
	l.Record(Event{Action: "other"})
	l.RecordRefusal(Event{Action: "other"})
	l.Count("ann", "get", "orders")
	require.NoError(t, l.Close())
	require.Contains(t, fallback.String(), "orders")
	require.NotContains(t, fallback.String(), "other")
}

func TestTooManyReportsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name := filepath.Join(t.TempDir(), "audit")
		l, err := Open(name, slog.Default())
		require.NoError(t, err)
		for range reportBurst + 1000 {
			l.Record(Event{User: "ann", Action: "export", Reported: true})
		}
		require.NoError(t, l.Close())
		want := Event{Time: time.Now().UTC(), User: "ann", Action: "reported export", Outcome: Counted, Count: 1000}
		require.Equal(t, []Event{want}, read(t, name)[reportBurst:])
	})
}
