package locusload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
)

// The placement driver balances the leases of a cluster. It evens out the number of ranges that each store leads, over
// all keyspaces together, and undoes changes that make them uneven. So the leases of one keyspace must be spread in
// agreement with it. First, Spread waits until the driver is at rest. Then it moves leases that are still uneven within
// the keyspace, but only if the driver has no reason to move them back. Where it would, Spread moves a range of another
// keyspace in the opposite direction at the same time.

// RestWithin is how long the leases may take to come to rest. The driver moves about seven per second. 1,000 ranges on
// three nodes took 110 s, on a machine with two cores and eight times as much load as it can handle.
const RestWithin = 10 * time.Minute

const (
	// lookEvery is the time between two polls of the ranges. Nodes report about once a second.
	lookEvery = time.Second
	// stillFor is how long all counts of leases must stay the same for the driver to be at rest although they are
	// uneven. The placement of the replicas does not always allow even counts.
	stillFor = 10 * time.Second
	// atOnce is the maximum number of moves between two polls. It is the same as the driver's.
	atOnce = 8
	// moveWithin bounds the moves between two polls. A failed move is reconsidered at the next poll.
	moveWithin = 10 * time.Second
	// tolerance is the difference between two stores, in percent of the mean, that the driver leaves as it is. So does
	// Spread. A difference of 1 is always allowed.
	tolerance = 5
)

// Spread waits until a keyspace has at least the given number of ranges, all with leaseholders, and these are spread
// over the stores. progress, if not nil, receives the number of ranges whose leaseholders need not move any more.
func Spread(ctx context.Context, db *client.DB, name string, ranges int, progress func(placed int)) error {
	limited, cancel := context.WithTimeout(ctx, RestWithin)
	defer cancel()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var last leases
	var changed time.Time
	for {
		l, err := fetchLeases(limited, db, name)
		if err == nil {
			now := time.Now()
			if !maps.Equal(l.all, last.all) {
				changed = now
			}
			last = l
			if progress != nil {
				progress(l.placed())
			}
			rest := l.led() >= ranges && l.own[0] == 0 && (even(l.all, l.stores) || time.Since(changed) >= stillFor)
			moves := l.moves()
			if rest && len(moves) == 0 {
				return nil
			}
			if rest {
				err = transferAll(limited, db, moves)
			}
		}
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("spreading the leaseholders of %s (%s): %w", name, last, ctx.Err()), err)
		case <-limited.Done():
			return errors.Join(fmt.Errorf("the leaseholders of %s have not come to rest within %s: %s", name, RestWithin, last), err)
		case <-tick.C:
		}
	}
}

// leases is the state of all leases at one poll.
type leases struct {
	keyspace string
	stores   []client.StoreID // stores that can lead ranges
	ranges   []client.RangeInfo
	own, all map[client.StoreID]int // ranges led by each store, in the keyspace and in all; store 0: not known
}

func fetchLeases(ctx context.Context, db *client.DB, keyspace string) (leases, error) {
	nodes, err := db.Nodes(ctx)
	if err != nil {
		return leases{}, err
	}
	ranges, err := db.Ranges(ctx)
	if err != nil {
		return leases{}, err
	}
	return leasesOf(keyspace, nodes, ranges), nil
}

func leasesOf(keyspace string, nodes []client.NodeInfo, ranges []client.RangeInfo) leases {
	l := leases{keyspace: keyspace, ranges: ranges, own: map[client.StoreID]int{}, all: map[client.StoreID]int{}}
	for _, n := range nodes {
		if n.State == "up" && !n.ClockOff {
			l.stores = append(l.stores, n.Store)
		}
	}
	slices.Sort(l.stores)
	for _, r := range ranges {
		l.all[r.Leaseholder]++
		if r.Keyspace == keyspace {
			l.own[r.Leaseholder]++
		}
	}
	return l
}

// led returns the number of ranges of the keyspace.
func (l leases) led() (n int) {
	for _, x := range l.own {
		n += x
	}
	return n
}

// placed returns how many of the keyspace's ranges are led by stores that have no more than their share.
func (l leases) placed() (n int) {
	share := (l.led() + len(l.stores) - 1) / max(1, len(l.stores))
	for _, s := range l.stores {
		n += min(l.own[s], share)
	}
	return n
}

// minDifference returns the smallest difference between two stores that is worth a move, by the driver's rule.
func minDifference(counts map[client.StoreID]int, stores []client.StoreID) int {
	sum := lists.Sum(stores, func(s client.StoreID) int { return counts[s] })
	return max(2, sum*tolerance/(100*max(1, len(stores))))
}

// even says whether all differences between stores are below minDifference.
func even(counts map[client.StoreID]int, stores []client.StoreID) bool {
	least := minDifference(counts, stores)
	for _, a := range stores {
		for _, b := range stores {
			if counts[a]-counts[b] >= least {
				return false
			}
		}
	}
	return true
}

// move is a transfer of a range's lease.
type move struct {
	id client.RangeID
	to client.StoreID
}

// moves returns the next transfers. They even out the keyspace's leases, and leave the leases of all keyspaces as even
// as they are.
func (l leases) moves() (out []move) {
	l.own, l.all = maps.Clone(l.own), maps.Clone(l.all)
	taken := map[client.RangeID]bool{}
	for range atOnce {
		next := l.next(taken)
		if len(next) == 0 {
			break
		}
		out = append(out, next...)
	}
	return out
}

// next returns one transfer within the keyspace, between the two stores with the largest difference for which a
// transfer is possible. If the driver would undo it, next adds a transfer of another keyspace's range in the opposite
// direction. It updates the counts as if the transfers were made.
func (l leases) next(taken map[client.RangeID]bool) []move {
	order := slices.Clone(l.stores)
	slices.SortStableFunc(order, func(a, b client.StoreID) int { return l.own[b] - l.own[a] })
	least, driver := minDifference(l.own, l.stores), minDifference(l.all, l.stores)
	for _, from := range order {
		for _, to := range slices.Backward(order) {
			if l.own[from]-l.own[to] < least {
				break
			}
			there, ok := l.pick(from, to, true, taken)
			if !ok {
				continue
			}
			out := []move{{there, to}}
			if l.all[to]+1-(l.all[from]-1) >= driver {
				back, ok := l.pick(to, from, false, taken)
				if !ok {
					continue
				}
				taken[back] = true
				out = append(out, move{back, from})
				l.all[to], l.all[from] = l.all[to]-1, l.all[from]+1
			}
			taken[there] = true
			l.own[from], l.own[to] = l.own[from]-1, l.own[to]+1
			l.all[from], l.all[to] = l.all[from]-1, l.all[to]+1
			return out
		}
	}
	return nil
}

// pick finds a range that the store from leads and the store to may lead: one of the keyspace if own is set, else one
// of another user keyspace.
func (l leases) pick(from, to client.StoreID, own bool, taken map[client.RangeID]bool) (client.RangeID, bool) {
	for _, r := range l.ranges {
		if r.Leaseholder == from && (r.Keyspace == l.keyspace) == own && r.Keyspace != systemKeyspace && !taken[r.ID] && slices.ContainsFunc(r.Replicas,
			func(x client.ReplicaInfo) bool { return x.Store == to && x.Role == "voter" }) {
			return r.ID, true
		}
	}
	return 0, false
}

// systemKeyspace is RangeInfo.Keyspace of the system range. Its leaseholder runs the driver, so it is not moved.
const systemKeyspace = "(system)"

// transferAll makes all moves at once. The two transfers of a swap must be simultaneous, because the driver would undo
// a single one.
func transferAll(ctx context.Context, db *client.DB, moves []move) error {
	ctx, cancel := context.WithTimeout(ctx, moveWithin)
	defer cancel()
	return parallel.All(len(moves), func(i int) error { return db.TransferRange(ctx, moves[i].id, moves[i].to) })
}

// String says how many ranges each store leads, of the keyspace and in total.
func (l leases) String() string {
	if l.own == nil {
		return "the ranges are not known"
	}
	var parts []string
	for _, s := range slices.Sorted(maps.Keys(l.all)) {
		who := fmt.Sprintf("store %d leads", s)
		if s == 0 {
			who = "nobody is known to lead"
		}
		parts = append(parts, fmt.Sprintf("%s %d of it and %d in all", who, l.own[s], l.all[s]))
	}
	return strings.Join(parts, ", ")
}
