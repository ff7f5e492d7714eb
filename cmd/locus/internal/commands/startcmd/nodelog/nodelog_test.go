package nodelog

import (
	"bytes"
	"encoding/json"
	"errors"
	"log"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/grpclog"

	"github.com/locuskv/locus/internal/ids"
)

// read parses lines of JSON.
func read(t *testing.T, lines string) (all []map[string]any) {
	t.Helper()
	for line := range strings.Lines(lines) {
		var m map[string]any
		require.NoError(t, json.Unmarshal([]byte(line), &m), line)
		all = append(all, m)
	}
	return all
}

// TestValues: ids, durations and errors are in JSON what they are in text, and any text is one valid line.
func TestValues(t *testing.T) {
	var out bytes.Buffer
	l, err := New(&out, JSON, slog.LevelInfo)
	require.NoError(t, err)
	l.Debug("not severe enough")
	l.Info("a \"quoted\"\nmessage", "range", ids.RangeID(7), "took", 1500*time.Millisecond, "error", errors.New("no\xffpe\n"),
		"count", 3, "file", "a\xfeb\u2028", "nobody", error(nil), "names", []string{"a", "b"}, "broken", (*faulty)(nil))
	got := read(t, out.String())
	require.Len(t, got, 1)
	_, err = time.Parse(time.RFC3339Nano, got[0]["time"].(string))
	require.NoError(t, err)
	delete(got[0], "time")
	require.Equal(t, map[string]any{
		"level": "INFO", "msg": "a \"quoted\"\nmessage", "range": "r7", "took": "1.5s", "error": `no\xffpe\x0a`, "count": 3.0,
		"file": `a\xfeb\xe2\x80\xa8`, "nobody": nil, "names": []any{"a", "b"}, "broken": "<nil>",
	}, got[0])
}

// faulty is an error whose nil pointer can't be printed.
type faulty struct{ text string }

func (f *faulty) Error() string { return f.text }

// TestLibraries: what gRPC and users of package log print becomes lines of the node's log.
func TestLibraries(t *testing.T) {
	var out bytes.Buffer
	l, err := New(&out, JSON, slog.LevelWarn)
	require.NoError(t, err)
	before := slog.Default()
	writer := log.Writer()
	flags := log.Flags()
	defer func() {
		slog.SetDefault(before)
		log.SetOutput(writer)
		log.SetFlags(flags)
	}()
	t.Setenv("GRPC_GO_LOG_SEVERITY_LEVEL", "")
	TakeLibraries(l)
	log.Printf("http: TLS handshake error from %s: EOF\nsecond line", "127.0.0.1:1")
	grpclog.Warning("not severe enough")
	grpclog.Errorf("it failed: %s", "a \"reason\"\nof two lines")
	t.Setenv("GRPC_GO_LOG_SEVERITY_LEVEL", "warning")
	TakeLibraries(l)
	grpclog.Warning("wanted")
	var got [][3]any
	for _, m := range read(t, out.String()) {
		got = append(got, [3]any{m["level"], m["msg"], m["package"]})
	}
	require.Equal(t, [][3]any{
		{"WARN", "http: TLS handshake error from 127.0.0.1:1: EOF\nsecond line", nil},
		{"ERROR", "it failed: a \"reason\"\nof two lines", "grpc"},
		{"WARN", "wanted", "grpc"},
	}, got)
}

func TestUnknownFormat(t *testing.T) {
	_, err := New(nil, "xml", slog.LevelInfo)
	require.EqualError(t, err, `"xml" is invalid: must be text or json`)
}
