package datadir

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMinFree(t *testing.T) {
	const gib = 1 << 30
	for _, tc := range []struct{ option, capacity, want uint64 }{
		{0, 1000 * gib, 4 * gib},
		{0, 60 * gib, 60 * gib / 100 * 5},
		{0, 20 * gib, gib},
		{0, 10 * gib, gib},
		{0, gib, gib / 100 * 20},
		{0, 0, 0},
		{7, 1000 * gib, 7},
		{2 * gib, gib, 2 * gib},
	} {
		require.Equal(t, tc.want, minFree(tc.option, tc.capacity), "%+v", tc)
	}
}

// TestDiskIsNearlyFull: a store is nearly full below the limit, until a tenth more is free. An update that fails
// changes nothing.
func TestDiskIsNearlyFull(t *testing.T) {
	var available uint64
	var err error
	var log bytes.Buffer
	available = 1000
	d := NewDisk(func() (uint64, uint64, error) { return 1 << 20, available, err }, 1000, slog.New(slog.NewTextHandler(&log, nil)))
	look := func(now uint64, changed, full bool) {
		t.Helper()
		available = now
		require.Equal(t, changed, d.update())
		require.Equal(t, full, d.state.Load().NearlyFull)
	}
	look(1000, false, false)
	look(999, true, true)
	look(1000, false, true)
	look(1099, false, true)
	err = errors.New("stale file handle")
	look(5000, false, true)
	look(5000, false, true)
	require.Equal(t, 1, strings.Count(log.String(), "stale file handle"))
	err = nil
	look(1100, true, false)
	look(1000, false, false)
	look(0, true, true)

	// A store that is nearly full when its node starts refuses from the first request on.
	require.True(t, NewDisk(d.usage, 1000, slog.New(slog.DiscardHandler)).state.Load().NearlyFull)
}
