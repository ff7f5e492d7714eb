package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestNumbersThatCannotWork: each number outside its limits is refused before the node starts, with the option's name
// and the limit. The limit itself is accepted.
func TestNumbersThatCannotWork(t *testing.T) {
	for _, tc := range []struct {
		name      string
		bad, good Options
		want      string
	}{
		{"a range for each record", Options{MaxRangeBytes: 10}, Options{MaxRangeBytes: 32 << 10},
			"server: --range-max-bytes: 10 is too small: the minimum is 32768 (32 KiB)"},
		{"a range for each request", Options{MaxRangeRequests: 1}, Options{MaxRangeRequests: 10},
			"server: --range-max-requests: 1 is too small: the minimum is 10"},
		{"no disk", Options{CapacityBytes: 1000}, Options{CapacityBytes: 256 << 20},
			"server: CapacityBytes: 1000 is too small: the minimum is 268435456 (256 MiB)"},
		{"small memtables", Options{MemTableBytes: 1 << 20}, Options{MemTableBytes: leastMemTable},
			"server: MemTableBytes: 1048576 (1 MiB) is too small: the minimum is 53477376 (51 MiB)"},
		{"large memtables", Options{MemTableBytes: 1 << 40}, Options{MemTableBytes: 512 << 20},
			"server: MemTableBytes: 1099511627776 (1024 GiB) is too large: the maximum is 536870912 (512 MiB)"},
		{"snapshots that never arrive", Options{SnapshotRate: 1}, Options{SnapshotRate: 64 << 10},
			"server: SnapshotRate: 1 bytes per second is too small: the minimum is 65536 (64 KiB) bytes per second"},
		{"a negative rate", Options{SnapshotRate: -1}, Options{}, "server: SnapshotRate: -1 bytes per second is too small: the minimum is 65536 (64 KiB) bytes per second"},
		{"ticks without a pause", Options{TickInterval: 1}, Options{TickInterval: time.Millisecond},
			"server: TickInterval: 1ns is too small: the minimum is 1ms"},
		{"heartbeats that are too rare", Options{HeartbeatInterval: time.Minute, DeadAfter: time.Hour}, Options{HeartbeatInterval: 2 * time.Second},
			"server: HeartbeatInterval: 1m0s is too large: the maximum is 4s"},
		{"everybody dead", Options{DeadAfter: time.Second}, Options{DeadAfter: 2 * time.Second},
			"server: --dead-after: 1s is too small: the minimum is 2s"},
		{"clocks that agree to the nanosecond", Options{MaxClockOffset: 1}, Options{MaxClockOffset: 10 * time.Millisecond},
			"server: MaxClockOffset: 1ns is too small: the minimum is 10ms"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.bad.Insecure, tc.good.Insecure = true, true
			require.EqualError(t, tc.bad.Validate(), tc.want)
			require.NoError(t, tc.good.Validate())
		})
	}
}

// TestLeastMemTable: a node starts with the smallest memtable that the options allow.
func TestLeastMemTable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.MemTableBytes = leastMemTable
		startNode(t, o)
	})
}
