package heartbeat

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestUnansweredHeartbeats: a node whose heartbeats are refused, for example because it was started with the wrong
// TLS flags, logs the reason. Without that, its log says only that it has started.
func TestUnansweredHeartbeats(t *testing.T) {
	refused := errors.New("certificate signed by unknown authority")
	var u heartbeatFailures
	for _, step := range []struct {
		at   time.Duration
		err  error
		want string
	}{
		{0, refused, ""},
		{9 * time.Second, refused, ""},
		{9 * time.Second, nil, ""},
		{11 * time.Second, refused, ""}, // the first in a row
		{21 * time.Second, refused, "for=10s error=\"certificate signed by unknown authority\""},
		{50 * time.Second, refused, ""},
		{51 * time.Second, refused, "for=40s"},
		{52 * time.Second, nil, ""},
		{90 * time.Second, refused, ""},
	} {
		var log bytes.Buffer
		u.note(step.at, step.err, slog.New(slog.NewTextHandler(&log, nil)))
		require.Contains(t, log.String(), step.want, step.at)
		require.Equal(t, step.want == "", strings.TrimSpace(log.String()) == "", step.at)
	}
}
