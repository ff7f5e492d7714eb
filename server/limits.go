package server

import (
	"cmp"
	"fmt"
	"time"

	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/member/memory"
	"github.com/locuskv/locus/server/pipeline"
)

// The smallest and largest values with which a node works. It refuses to start with any other: with --range-max-bytes
// 10 every record would get a range of its own, and with a DeadAfter below two heartbeats living nodes would count as
// dead.
const (
	leastRangeBytes    = 32 << 10
	leastRangeRequests = 10
	// leastCapacity is above the 196 MiB that the files of an empty store take, and the fifth that must stay free.
	leastCapacity = 256 << 20
	// leastMemTable and mostMemTable are limits of the engine: a split with its sessions has to fit into one of its
	// batches, as the store checks when it opens.
	leastMemTable     = 51 << 20
	mostMemTable      = 512 << 20
	leastTick         = time.Millisecond
	leastClockOffset  = 10 * time.Millisecond
	leastSnapshotRate = 64 << 10 // bytes per second
	// silentHeartbeats is the minimum of DeadAfter, in heartbeats.
	silentHeartbeats = 2
)

// validateNumbers checks every number; 0 always means the default. REQUIRES: o has its defaults.
func (o Options) validateNumbers() error {
	size := func(n uint64) string {
		for _, unit := range []struct {
			bytes uint64
			name  string
		}{{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}} {
			if n >= unit.bytes && n%unit.bytes == 0 {
				return fmt.Sprintf("%d (%d %s)", n, n/unit.bytes, unit.name)
			}
		}
		return fmt.Sprint(n)
	}
	signed := func(n int64) string {
		if n < 0 {
			return fmt.Sprint(n)
		}
		return size(uint64(n))
	}
	count := func(n uint64) string { return fmt.Sprint(n) }
	duration := func(n int64) string { return time.Duration(n).String() }
	return cmp.Or(
		within("--range-max-bytes", o.MaxRangeBytes, leastRangeBytes, 0, size),
		within("--range-max-requests", o.MaxRangeRequests, leastRangeRequests, 0, count),
		within("CapacityBytes", o.CapacityBytes, leastCapacity, 0, size),
		within("--memory", o.Memory, memory.Least, 0, signed),
		within("MemTableBytes", o.MemTableBytes, leastMemTable, mostMemTable, signed),
		within("--shuffle-memory", o.ShuffleMemory, pipeline.LeastMemory, 0, signed),
		within("SnapshotRate", o.SnapshotRate, leastSnapshotRate, 0, func(n int64) string { return signed(n) + " bytes per second" }),
		within("TickInterval", int64(o.TickInterval), int64(leastTick), 0, duration),
		within("HeartbeatInterval", int64(o.HeartbeatInterval), 1, int64(heartbeat.MaxInterval), duration),
		within("--dead-after", int64(o.DeadAfter), int64(silentHeartbeats*o.HeartbeatInterval), 0, duration),
		within("MaxClockOffset", int64(o.MaxClockOffset), int64(leastClockOffset), 0, duration),
	)
}

// within refuses a number that is not 0 and outside its limits; most = 0 means that there is no upper limit.
func within[T int64 | uint64](name string, n, least, most T, text func(T) string) error {
	switch {
	case n == 0:
		return nil
	case n < least:
		return optionError(name, "%s is too small: the minimum is %s", text(n), text(least))
	case most != 0 && n > most:
		return optionError(name, "%s is too large: the maximum is %s", text(n), text(most))
	}
	return nil
}
