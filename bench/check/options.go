package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
)

// Bounds of the options.
const (
	MinNodes   = copies
	MaxNodes   = 9
	MaxClients = 64
	MaxTime    = time.Hour
	// MaxClockOffset keeps any two clocks within 180 ms. After a start, a node leads no range unless its clock is
	// within 187 ms of the median, and both other nodes may have the opposite offset.
	MaxClockOffset = 90 * time.Millisecond
)

// maxOperations is the approximate maximum of operations in a run. Everything that clients were told is kept in memory
// until it is checked, about 200 bytes per operation. So clients of long runs work more slowly. The workloads for
// events add about a fifth to the operations, with up to 500 bytes each. Those for transactions add at most a third.
// Half of the transactions are on lists, and each of these takes about 1.5 KB while it is checked.
const maxOperations = 3_000_000

// every returns the minimum time between the starts of a goroutine's operations.
func (o Options) every() time.Duration {
	return o.Time / (maxOperations / time.Duration(goroutines*o.Clients))
}

// Options configures Run. Zero values are defaults.
type Options struct {
	// Binary is the locus executable that the nodes run. It is required, except with Existing.
	Binary string
	// Args are further arguments of each "locus start".
	Args []string
	// Time is how long clients work and faults are injected. Default: one minute.
	Time time.Duration
	// Faults are the kinds of faults to inject. Nil means all kinds, and an empty slice means none.
	Faults []Fault
	// Clients is the number of clients, each with six goroutines, one more for events and two for transactions.
	// Default: 8.
	Clients int
	// Nodes is the number of nodes. Default: 3.
	Nodes int
	// Seed determines the choice of faults. What the processes do between two faults does not depend on it.
	Seed uint64
	// RTT is added to each round trip between nodes, and between clients and nodes.
	RTT time.Duration
	// NoEvents leaves out the workloads for watchers, triggers, schedules and windows.
	NoEvents bool
	// NoTransactions leaves out the workloads for transactions.
	NoTransactions bool
	// NoBackups leaves out the continuous backup and its restores.
	NoBackups bool
	// Keep keeps the logs and data of a run that found no violation. With Existing, it keeps the scratch keyspaces.
	Keep bool
	// Log, if not nil, receives a line about each fault when it is over, for a table below Heading.
	Log func(string)
	// Started, if not nil, is called when the clients begin.
	Started func()
	// ClockOffset is as in cluster.Options. Default: none.
	ClockOffset time.Duration
	// History is a directory, which is created, for the whole history and a page that shows it. Default: none.
	History string
	// Existing, if not nil, makes Run use this cluster instead of starting one. Run then works in scratch keyspaces,
	// which it removes, and injects no faults. It ignores the options for nodes and faults, and leaves out events and
	// backups.
	Existing *client.Options
	// HTTP has URLs of the HTTP API of the existing cluster. Default: the addresses that its nodes report.
	HTTP []string
	// Note, if not nil, receives sentences for the operator of the existing cluster.
	Note func(string)
}

// WithDefaults replaces zero values by the defaults.
func (o Options) WithDefaults() Options {
	o.Time = cmp.Or(o.Time, time.Minute)
	if o.Existing != nil {
		o.Faults = []Fault{}
		o.NoBackups = true
	} else if o.Faults == nil {
		o.Faults = Faults()
	}
	if o.Note == nil {
		o.Note = func(string) {}
	}
	o.Clients = cmp.Or(o.Clients, 8)
	o.Nodes = cmp.Or(o.Nodes, MinNodes)
	return o
}

// ownFlags are the flags that Options.Args must not have, because they would let a node use the directory or the
// addresses of another cluster.
var ownFlags = []string{
	"--data", "--join", "--listen", "--advertise", "--gossip-listen", "--gossip-advertise", "--http-listen", "--expose",
}

// Validate checks the options. Its errors use the names of the command's flags.
func (o Options) Validate() error {
	o = o.WithDefaults()
	switch {
	case o.Time < 0 || o.Time > MaxTime:
		return fmt.Errorf("--time %s is not between 0 and %s", o.Time, MaxTime)
	case o.Clients < 0 || o.Clients > MaxClients:
		return fmt.Errorf("--clients %d is not between 1 and %d", o.Clients, MaxClients)
	case o.Nodes < MinNodes || o.Nodes > MaxNodes:
		return fmt.Errorf("--nodes %d is not between %d and %d", o.Nodes, MinNodes, MaxNodes)
	case o.ClockOffset < 0 || o.ClockOffset > MaxClockOffset:
		return fmt.Errorf("--clock-offset %s is not between 0 and %s", o.ClockOffset, MaxClockOffset)
	}
	for _, arg := range o.Args {
		if name, _, _ := strings.Cut(arg, "="); slices.Contains(ownFlags, name) {
			return fmt.Errorf("--node-flags must not have %s, because the check places its nodes itself", name)
		}
	}
	for _, f := range o.Faults {
		if !slices.Contains(Faults(), f) {
			return fmt.Errorf("--nemesis %q is none of %v", f, Faults())
		}
	}
	return cluster.ValidateRTT(o.RTT)
}
