package placement

import (
	"cmp"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/topology"
)

// Liveness is the state of a node as its heartbeats show it to the driver.
type Liveness uint8

// The states of a node.
const (
	// Up means that the node has reported within SuspectAfter, or has reported at all and runs the driver.
	Up Liveness = iota
	// Suspect means that the node has been silent for a while. It gets no new replicas or leases, and keeps its
	// replicas.
	Suspect
	// Dead means that the node has been silent for so long that its replicas are replaced.
	Dead
)

func (l Liveness) String() string { return [...]string{"up", "suspect", "dead"}[l] }

// View is the state of the cluster at one moment, and the allocator's whole input. The allocator neither keeps nor
// changes it.
type View struct {
	Stores []StoreView
	// Ranges are in a fixed order, so that equal inputs give equal plans. The driver sorts them by id.
	Ranges []RangeView
	// Settled says that the input is complete enough to balance on: every range has been reported, and every node has
	// reported or has had the time to. Repair does not wait for it.
	Settled bool

	outside map[ids.StoreID]outsideLoad // see rule L36
}

// StoreView is one store.
type StoreView struct {
	ID    ids.StoreID
	State Liveness
	// Zone names what fails together with the store, such as a rack or a data center; empty: not known.
	Zone string
	// Region names the group of zones that the store is in; empty: not known.
	Region string
	// Slow says that the store's links or disk are much slower than they should be. It hands its leases over, and gets none.
	Slow bool
	// Draining says that the store hands over its leases. It gets none.
	Draining bool
	// Leaving says that the store is being decommissioned. Its leases move, and its replicas are replaced.
	Leaving bool
	// Capacity and Available are bytes of its disk; a Capacity of 0 means they are not known.
	Capacity, Available uint64
	// MinFree is the free space, in bytes, below which the store is nearly full.
	MinFree uint64
	// Requests is the number of requests per second that the store serves.
	Requests uint64
	// NearlyFull says that the store has reported that it refuses new data. It gets no new replicas, and its replicas
	// move to other stores.
	NearlyFull bool
	// ClockOff says that the store has reported that its clock is off, for which reason it leads no range. It gets no
	// leases.
	ClockOff bool
	// Unreachable says that the store's certificate has expired, so that new clients can't connect to it. It hands its
	// leases over to stores that clients reach, and gets none.
	Unreachable bool
	// NotReady says that the store is not ready for the cluster's version, or for the one that is being prepared. It gets
	// no new replicas.
	NotReady bool
}

func (s *StoreView) place() locality.Place { return locality.Place{Region: s.Region, Zone: s.Zone} }

// RangeView is one range, as its leader reported it.
type RangeView struct {
	Desc   *topology.Descriptor
	Leader ids.StoreID // the leaseholder; 0: not known, in which case nothing is planned for the range
	// Applied is the leader's applied index, and Progress what the leader knew of every replica at that moment.
	Applied  ids.Index
	Progress []Progress
	Bytes    uint64 // approximate size
	Wanted   int    // voters that its keyspace asks for; 0 means Limits.Replicas
	// Zones are where its keyspace wants the replicas, and LeaseZone where it wants the lease; empty: anywhere.
	Zones     []string
	LeaseZone string
	// Regions and LeaseRegion are the same for regions. A store must satisfy the rules of both levels.
	Regions     []string
	LeaseRegion string
	// Strict says that no replica may be made outside Regions and Zones.
	Strict bool
	// Work is the CPU time that the range needs on its leaseholder in a second.
	Work time.Duration
	// Damaged are replicas that differ from the others. They get no lease, and count for the quorum before a change of
	// voters but not after it. Those of them that are in ToRepair are replaced.
	Damaged, ToRepair []ids.ReplicaID
	// Refusal is the reason that the leaseholder gave when it last refused an operator. Only Explain reads it.
	Refusal string
	// Split is the split that the leaseholder proposes, with the reason; nil: none.
	Split *locuspb.SplitWish
	// Cold says that its data has not changed for long enough to merge it automatically.
	Cold  bool
	Right Neighbour
	// Pending is the operator that is under way. It is counted as done, and no other is planned.
	Pending *locuspb.Operator
	// BackingOff says that an operator had no effect a moment ago, so that nothing is planned for the range yet.
	BackingOff bool
	// Kept are replicas whose removal the leaseholder refused a moment ago. Others are removed in their place. A
	// replica on a dead store is removed nevertheless.
	Kept []ids.ReplicaID
	// Founders are replicas that have all history which the range needs. While one of them stays, the removal of
	// another replica loses nothing.
	Founders []ids.ReplicaID
	// Replacing is the voter that the last learner was added to replace; 0: not known, so the planner chooses one.
	Replacing ids.ReplicaID
	// MoveCooldown says that balancing must move no replica of the range at present.
	MoveCooldown bool
	// LeaseCooldown says that the lease was moved a moment ago, so that balancing leaves it where it is.
	LeaseCooldown bool

	awaited bool          // it is empty, and the creation of its keyspace waits for its moves, so they need not wait for their turn
	left    []ids.StoreID // the stores to which balancing must not bring the range back yet (rule L40)
}

func (r *RangeView) rules() locality.Rules {
	return locality.Rules{Regions: r.Regions, Zones: r.Zones, Lease: locality.Place{Region: r.LeaseRegion, Zone: r.LeaseZone}, Strict: r.Strict}
}

// Progress is what a leader knows of one replica.
type Progress struct {
	Replica ids.ReplicaID
	Match   ids.Index
	Active  bool // heard from within an election timeout
}

// Limits bound the operators that the allocator plans, in total and at a time. A zero field has its default.
type Limits struct {
	// Replicas is the number of voters of a range whose keyspace names none. Default 3.
	Replicas int
	// CatchUp is how many log entries a replica may be behind its leader's applied index and still count as caught up.
	// A larger value promotes learners sooner on a busy range, and leaves fewer voters that are fully caught up for a
	// moment. Default 256.
	CatchUp uint64
	// FillsPerStore is how many learners of large ranges one store receives at a time. Default 2.
	FillsPerStore int
	// SmallRange is the size in bytes up to which a range's learner counts as an eighth of a large one. So small
	// clusters replicate at once, and large snapshots don't pile up. Default 1 MiB.
	SmallRange uint64
	// Moves is how many ranges of the whole cluster change stores for balance at a time. Default: half the number of
	// stores, and at least 4.
	Moves int
	// Transfers is how many leases of the whole cluster are moved for balance at a time. Default: a quarter of the number
	// of stores, and at least 8.
	Transfers int
	// BusyPercent is by how many percent a store's load must exceed the average of all stores before ranges that it
	// leads are split for their load. Default 10.
	BusyPercent int
	// Splits is how many ranges of the whole cluster are split at a time because their leaseholders propose it. A split
	// moves no data, but it stops the range's writes until it is applied, and adds a range to the map that goes to
	// every node. Default 16.
	Splits int
	// TolerancePercent is the difference between the counts of two stores, in percent of the mean, that balancing
	// accepts. It always accepts a difference of 1. The tolerance for bytes is twice as wide. Default 5.
	TolerancePercent int
	// Merges is how many pairs of ranges of the whole cluster are merged at a time. Default 4.
	Merges int
	// MaxRangeBytes is the size above which leaseholders propose a split. It limits merges. Default 96 MiB.
	MaxRangeBytes uint64
	// LargeRangeBytes replaces MaxRangeBytes in keyspaces that have enough ranges for all nodes. Default: nothing does.
	LargeRangeBytes uint64
}

// fillSmall and fillLarge are the costs of filling a learner: Limits.FillsPerStore counts large ones.
const (
	fillSmall = 1
	fillLarge = 8
)

func (l Limits) withDefaults() Limits {
	def(&l.Replicas, 3)
	def(&l.CatchUp, 256)
	def(&l.FillsPerStore, 2)
	def(&l.SmallRange, 1<<20)
	def(&l.BusyPercent, 10)
	def(&l.Splits, 16)
	def(&l.Merges, 4)
	def(&l.MaxRangeBytes, rangesize.Small)
	def(&l.TolerancePercent, 5)
	return l
}

func (l Limits) sizes() rangesize.Policy {
	return rangesize.Policy{Small: l.MaxRangeBytes, Large: l.LargeRangeBytes}
}

// forStores sets the defaults that depend on the size of the cluster.
func (l Limits) forStores(stores []StoreView) Limits {
	up := 0
	for i := range stores {
		if stores[i].State == Up {
			up++
		}
	}
	def(&l.Moves, max(4, up/2))
	def(&l.Transfers, max(8, up/4))
	return l
}

// def sets a field that was left at its zero value.
func def[T int | uint64 | time.Duration](field *T, value T) {
	*field = cmp.Or(*field, value)
}
