package audit

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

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
