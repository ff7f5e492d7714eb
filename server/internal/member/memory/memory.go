// Package memory divides a node's memory budget among its caches and queues.
//
// The budget covers the memory that the process allocates. It does not cover the operating system's page cache, through
// which the engine reads its tables, so the default leaves most of a machine to that.
package memory

import (
	"fmt"
	"math/bits"
	"os"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

const mib = 1 << 20

// Least is the smallest budget. The engine takes more than half of it.
const Least = 768 * mib

// WriteBuffer is the memory of the buffer in front of the engine's memtables.
const WriteBuffer = 16 * mib

// Default returns the budget for this process's container or machine.
func Default() int64 {
	container, _ := memlimit.FromCgroup() // 0 without a limit
	machine, _ := memlimit.FromSystem()
	return belowThrottle(defaultFor(container, machine), throttleLimit(os.DirFS("/")))
}

// belowThrottle lowers a budget to half of a memory.high. It never raises one, because the limit may be that of a slice
// with many services.
func belowThrottle(budget int64, high uint64) int64 {
	if high == 0 {
		return budget
	}
	return min(budget, max(Least, int64(high/2)))
}

// defaultFor returns half of a container's limit, or else a quarter of the machine, which other programs may share.
func defaultFor(container, machine uint64) int64 {
	if container != 0 && (container < machine || machine == 0) {
		return max(Least, int64(container/2))
	}
	return max(Least, int64(machine/4))
}

// Check returns an error if a budget exceeds the memory of this process's container or machine.
func Check(budget int64) error {
	container, _ := memlimit.FromCgroup()
	machine, _ := memlimit.FromSystem()
	return checkFor(budget, container, machine)
}

func checkFor(budget int64, container, machine uint64) error {
	limit, owner := machine, "machine"
	if container != 0 && (container < machine || machine == 0) {
		limit, owner = container, "container (cgroup)"
	}
	if limit != 0 && uint64(budget) > limit {
		return fmt.Errorf("--memory is %d MiB, but the %s has only %d MiB", budget/mib, owner, limit/mib)
	}
	return nil
}

// CheckThrottle returns an error if the kernel throttles this process before it has used a budget.
func CheckThrottle(budget int64) error { return checkThrottleFor(budget, throttleLimit(os.DirFS("/"))) }

func checkThrottleFor(budget int64, high uint64) error {
	if high != 0 && uint64(budget) > high {
		return fmt.Errorf("--memory is %d MiB, but the cgroup is throttled above %d MiB (memory.high, MemoryHigh=)", budget/mib, high/mib)
	}
	return nil
}

// Plan has the limit of each part, in bytes. Caches and queues allocate memory only as they fill.
type Plan struct {
	// QueuedMemTables is the number of full memtables that may wait for the one that is being flushed.
	QueuedMemTables int
	// Table is the largest size of tables that compactions have the memory for.
	Table       int64
	compression int64

	RowCache, ScanCache, LogCache int64
	Shuffle                       int64 // sorts and joins of pipelines
	Instances                     int64 // of WebAssembly modules
	Commands                      int64 // of clients, until they are answered
	Backlog                       int64 // entries from leaders that wait for the log or the engine
	PeerQueue                     int64 // Raft messages to one other node
	Tails                         int64 // recent entries of watched ranges
	Waiting                       int64 // the schedule of due tasks; as much again for parked watch requests, and an eighth for reservations
	Expiries                      int64 // the keys that expire next
	Outcomes                      int64 // the indexes of bundled outcomes; as much again for those of earlier leaseholders
	Frontend                      int64 // requests of HTTP clients; as much again for Redis clients
	Unsent                        int64 // unsent answers of Batch streams; readers leave half of it free
	Outbound                      int64 // messages that wait in gRPC for their clients
	Inbound                       int64 // requests of gRPC clients that no other part counts yet
	Prefetch                      int64 // pages that streaming runs have fetched ahead
	Connections                   int64 // how many one user can have, at 25 to 45 kB each
	Partials                      int64 // partial results of one run of a range function
	Procedures                    int64 // the arguments, reads and writes of running procedures; views get as much again
}

// Divide divides a budget, given the size of the engine's memtables and the memory that compression adds.
func Divide(budget, memTable, compression int64) Plan {
	p := Plan{compression: compression, QueuedMemTables: 1, Table: min(64*mib, int64(1)<<(bits.Len64(uint64(budget/128))-1))}
	if budget >= 32*memTable {
		p.QueuedMemTables = 2
	}
	// The parts take 53 of 64 shares of what the engine leaves. The others are for the state of ranges, for
	// connections, for the checksums of Bloom filters, and for garbage that is not collected yet. A part's minimum is
	// what its largest request needs.
	share := max(0, budget-p.Engine(memTable)) / 64
	part := func(shares, least, most int64) int64 { return min(max(shares*share, least*mib), most*mib) }
	const unbounded = 1 << 30
	p.RowCache = part(7, 8, unbounded)
	p.ScanCache = part(8, 8, unbounded)
	p.LogCache = part(2, 8, 64)
	p.Shuffle = part(6, 128, unbounded)
	p.Instances = part(3, 32, 1024)
	p.Partials = part(1, 16, 64)
	p.Commands = part(3, 32, 512)
	p.Backlog = part(3, 32, 512)
	p.PeerQueue = part(1, 16, 32)
	p.Tails = part(1, 16, 64)
	p.Waiting = part(1, 8, 64)
	p.Outcomes = part(1, 8, 512) / 2
	p.Frontend = part(2, 80, 256)
	p.Unsent = part(2, 128, 1024)
	p.Outbound = part(1, 160, 1024) // the two pages that gRPC has of each of a user's paused runs fit
	p.Inbound = part(2, 128, 4096)
	p.Prefetch = part(1, 64, 512)
	p.Connections = budget / (256 << 10)
	p.Expiries, p.Procedures = part(2, 8, 1024), part(1, 16, 512)
	return p
}

// Engine returns the most that the engine takes: its write buffer, its memtables with their overhead, the buffer of a
// flush, and the buffers of twelve tables that compactions are building or writing.
func (p Plan) Engine(memTable int64) int64 {
	return WriteBuffer + int64(p.QueuedMemTables+2)*memTable*13/10 + 2*memTable + 12*2*p.Table + p.compression
}
