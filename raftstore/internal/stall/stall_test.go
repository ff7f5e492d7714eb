package stall

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDetector(t *testing.T) {
	const interval = 200 * time.Millisecond
	var log strings.Builder
	var probes []func()
	d, now := NewDetector(interval, slog.New(slog.NewTextHandler(&log, nil))), time.Hour
	stage := d.Watch("log", func(step func()) { probes = append(probes, step) })
	pass := func(checks int) {
		for range checks {
			now += interval
			d.Check(now)
		}
	}
	pass(5)
	require.Equal(t, []Report{{Stage: Process, Ago: 4 * interval}, {Stage: "log", Ago: 4 * interval}}, d.Reports())
	require.Empty(t, log.String())

	pass(11)
	require.Equal(t, Report{Stage: "log", Count: 1, Total: 3 * time.Second, Last: 3 * time.Second, Ongoing: true}, d.Reports()[1])
	require.Len(t, probes, 1, "probes must not pile up in a stalled queue")
	require.Equal(t, 1, strings.Count(log.String(), `is stalled" stage=log`))

	probes[0]()
	pass(1)
	require.Equal(t, Report{Stage: "log", Count: 1, Total: 3 * time.Second, Last: 3 * time.Second, Ago: interval}, d.Reports()[1])
	require.Contains(t, log.String(), `was stalled" stage=log duration=3s`)

	now += time.Minute
	pass(1)
	require.Equal(t, Report{Stage: Process, Count: 1, Total: time.Minute, Last: time.Minute}, d.Reports()[0])
	require.Zero(t, stage.Wait(), "a pause of the process is no stall of the stage")
}
