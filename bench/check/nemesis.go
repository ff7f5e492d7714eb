package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// Fault is a kind of fault.
type Fault string

// The faults. Transfers, splits and merges are no failures, but they are often what breaks if a real fault happens
// during them.
const (
	Kill      Fault = "kill"      // SIGKILL of one node or of all, and a restart
	Pause     Fault = "pause"     // SIGSTOP and SIGCONT; see cluster.Options.Virtual for the clocks
	Partition Fault = "partition" // links between nodes are cut, slow or lossy (cluster.Links)
	Transfer  Fault = "transfer"  // a lease moves
	Split     Fault = "split"
	Merge     Fault = "merge" // ranges at rest merge and split again; a workload of Run does this, not the Nemesis
)

// Faults returns all kinds of faults.
func Faults() []Fault { return []Fault{Kill, Pause, Partition, Transfer, Split, Merge} }

// Pace configures how fast a Nemesis works.
type Pace struct {
	// Between is the maximum time between two faults, and Down the maximum time for which a killed node stays down.
	Between, Down time.Duration
	// Paused is the maximum duration of a pause or a partition that does not wait for a condition. Elections take one
	// to two seconds.
	Paused time.Duration
	// MovesEvery is the mean time between two splits or transfers, which happen all the time.
	MovesEvery time.Duration
	// Patience is how long a range may accept no write before that counts as a failure.
	Patience time.Duration
}

// DefaultPace gives a cluster just enough time to recover between two faults.
func DefaultPace() Pace {
	return Pace{
		Between: 500 * time.Millisecond, Down: 500 * time.Millisecond, Paused: 2 * time.Second, MovesEvery: time.Second, Patience: time.Minute,
	}
}

// Nemesis injects faults into a cluster under load. It is not safe for concurrent use.
type Nemesis struct {
	Cluster *cluster.Cluster
	Load    *Load
	Rand    *rand.Rand
	Pace    Pace
	// Log, if not nil, receives a line about each fault when it is over.
	Log func(string)

	incidents []Incident
	pauses    int
	moves     struct {
		splits, transfers, failed int
	}
}

// Incident is a fault that happened.
type Incident struct {
	Fault  Fault
	What   string        // the affected nodes
	At     time.Duration // start, since the load began
	Lasted time.Duration
	Serve  time.Duration // of a kill: time from the restart until all victims serve
	Ready  time.Duration // of a kill: time from the restart until /readyz; 0: not waited for
	Writes time.Duration // time from its start until every initial range had accepted a write
	Most   time.Duration // longest pause of writes to a range
	Least  time.Duration // shortest of the ranges' longest pauses

	// Accounts is the time from the kill of one node until all accounts were available; 0: not measured.
	Accounts      time.Duration
	awaitAccounts func() (time.Duration, error)
}

func (i Incident) String() string {
	return fmt.Sprintf("%9s  %-9s %-36s %8s %8s %8s %8s %8s %8s %8s", round(i.At), i.Fault, i.What,
		round(i.Lasted), round(i.Serve), round(i.Ready), round(i.Writes), round(i.Most), round(i.Least), round(i.Accounts))
}

// Add records a fault that is over, with the pauses of writes since the load's last ResetPauses.
func (n *Nemesis) Add(i Incident) {
	i.Most, i.Least = n.Load.Pauses()
	n.incidents = append(n.incidents, i)
	if n.Log != nil {
		n.Log(i.String())
	}
}

// begin starts the measurements of a fault.
func (n *Nemesis) begin(f Fault) Incident {
	n.Load.ResetPauses()
	return Incident{Fault: f, At: time.Duration(n.Load.clock.Now())}
}

// UpTo returns a random time below d.
func (n *Nemesis) UpTo(d time.Duration) time.Duration { return time.Duration(n.Rand.Int64N(int64(d))) }

// AwaitWrites waits until every initial range has accepted a write after since.
func (n *Nemesis) AwaitWrites(ctx context.Context, since time.Time) error {
	return n.Load.AwaitWrites(ctx, since, n.Pace.Patience)
}

// Run injects faults of the given kinds until the given time.
func (n *Nemesis) Run(ctx context.Context, kinds []Fault, until time.Time) error {
	if err := n.AwaitWrites(ctx, time.Now()); err != nil {
		return err
	}
	var faults, moves []Fault
	for _, f := range kinds {
		if f == Transfer || f == Split {
			moves = append(moves, f)
		} else if f != Merge {
			faults = append(faults, f)
		}
	}
	defer n.MoveInBackground(ctx, moves...)()
	for Sleep(ctx, min(n.UpTo(n.Pace.Between), time.Until(until))) && time.Now().Before(until) {
		if len(faults) == 0 {
			continue
		}
		f := faults[n.Rand.IntN(len(faults))]
		both := slices.Contains(faults, Kill) && n.Rand.IntN(4) == 0 // for a partition: a node is killed during it
		if err := n.once(ctx, f, both); err != nil {
			return fmt.Errorf("%s %d: %w", f, len(n.incidents)+1, err)
		}
	}
	return context.Cause(ctx)
}

func (n *Nemesis) once(ctx context.Context, f Fault, both bool) error {
	switch f {
	case Kill:
		nodes := n.Cluster.Nodes()
		if i := n.Rand.IntN(len(nodes) + 1); i < len(nodes) {
			nodes = nodes[i : i+1]
		}
		return n.KillAndStart(ctx, nodes)
	case Pause:
		return n.PauseOne(ctx)
	case Partition:
		return n.PartitionOnce(ctx, both)
	default:
		return fmt.Errorf("unknown fault %q", f)
	}
}

// KillAndStart kills nodes and restarts them.
func (n *Nemesis) KillAndStart(ctx context.Context, victims []*cluster.Node) error {
	i := n.begin(Kill)
	i.What = names(victims)
	if err := cluster.KillAll(victims...); err != nil {
		return err
	}
	killed := time.Now() // later acknowledgements don't come from the victims
	if len(victims) == 1 {
		i.awaitAccounts = n.Load.timeRecovery(ctx, killed, n.Pace.Patience)
	}
	if !Sleep(ctx, n.UpTo(n.Pace.Down)) {
		return context.Cause(ctx)
	}
	i.Lasted = time.Since(killed)
	return n.Restart(ctx, i, victims, killed)
}

// Restart starts the victims of a fault, waits until writes are accepted again, and records the incident.
func (n *Nemesis) Restart(ctx context.Context, i Incident, victims []*cluster.Node, killed time.Time) error {
	started := time.Now()
	if err := cluster.StartAll(ctx, victims...); err != nil {
		return err
	}
	i.Serve = time.Since(started)
	since := killed
	if len(victims) == len(n.Cluster.Nodes()) {
		since = started // for a moment after the kill, answers may still be in the clients' sockets
	}
	if err := n.AwaitWrites(ctx, since); err != nil {
		return err
	}
	i.Writes = time.Since(killed)
	// In one of three cases the next fault may hit the victims while they catch up.
	if n.Rand.IntN(3) > 0 {
		if err := AwaitReady(ctx, n.Pace.Patience, victims...); err != nil {
			return err
		}
		i.Ready = time.Since(started)
	}
	if i.awaitAccounts != nil {
		var err error
		if i.Accounts, err = i.awaitAccounts(); err != nil {
			return err
		}
	}
	n.Add(i)
	return nil
}

// PauseOne stops the process of a node and resumes it later. By then its beliefs, such as that it leads a range, may be
// false. Every other time it stays stopped until other nodes have accepted writes on all its ranges. Then a client with
// old routes asks it for the newest of these writes: the requests wait in the node's socket until it resumes.
// The messages of the other nodes arrive a moment later, so that the node meets the requests with its old beliefs.
func (n *Nemesis) PauseOne(ctx context.Context) error {
	nodes := n.Cluster.Nodes()
	victim := nodes[n.Rand.IntN(len(nodes))]
	i := n.begin(Pause)
	i.What = victim.Name()
	n.pauses++
	if n.pauses%2 == 0 {
		return n.briefly(ctx, i, victim)
	}
	stale, err := n.Load.newStaleClient(ctx)
	if err != nil {
		return err
	}
	defer stale.close()
	if err := victim.Pause(); err != nil {
		return err
	}
	deliver := n.holdMessagesTo(victim)
	Sleep(ctx, pollEvery) // the clients read answers that it sent before the pause
	paused := time.Now()
	answered := func() {}
	err = n.AwaitWrites(ctx, paused)
	if err == nil {
		i.Writes = time.Since(paused)
		answered = stale.readNewest(ctx)
		Sleep(ctx, pollEvery)
	}
	i.Lasted = time.Since(paused)
	err = errors.Join(err, victim.Resume())
	Sleep(ctx, 10*pollEvery)
	deliver()
	if err != nil {
		return err
	}
	answered()
	if err := n.AwaitWrites(ctx, time.Now()); err != nil {
		return err
	}
	n.Add(i)
	return nil
}

// holdMessagesTo delays what the other nodes send to a node until deliver is called, if the cluster has links.
func (n *Nemesis) holdMessagesTo(victim *cluster.Node) (deliver func()) {
	links := n.Cluster.Links()
	if links == nil {
		return func() {}
	}
	to := slices.Index(n.Cluster.Nodes(), victim)
	n.breakLinks(partition{bad: func(_, other int) cluster.Link { return cluster.Link{Cut: other == to} }})
	return links.Heal
}

// briefly pauses a node for a random time, which may be longer or shorter than an election.
func (n *Nemesis) briefly(ctx context.Context, i Incident, victim *cluster.Node) error {
	paused := time.Now()
	if err := victim.Pause(); err != nil {
		return err
	}
	passed := Sleep(ctx, n.UpTo(n.Pace.Paused))
	i.Lasted = time.Since(paused)
	if err := victim.Resume(); err != nil {
		return err
	}
	if !passed {
		return context.Cause(ctx)
	}
	if err := n.AwaitWrites(ctx, paused); err != nil {
		return err
	}
	i.Writes = time.Since(paused)
	n.Add(i)
	return nil
}

// AwaitReady waits until nodes report that they are ready.
func AwaitReady(ctx context.Context, within time.Duration, nodes ...*cluster.Node) error {
	for _, x := range nodes {
		if err := Poll(ctx, within, func() (bool, error) { err := x.Ready(ctx); return err == nil, err }); err != nil {
			return fmt.Errorf("%s is not ready: %w", x.Name(), err)
		}
	}
	return nil
}

// maxSplits bounds the number of splits.
const maxSplits = 16

// MoveInBackground splits ranges and transfers leases in the background until stop is called. Failures are expected
// while nodes are down.
func (n *Nemesis) MoveInBackground(ctx context.Context, kinds ...Fault) (stop func()) {
	if len(kinds) == 0 {
		return func() {}
	}
	rng := rand.New(rand.NewPCG(n.Rand.Uint64(), 1)) // because n.Rand belongs to the other goroutine
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for Sleep(ctx, time.Duration(rng.Int64N(int64(2*n.Pace.MovesEvery)))) {
			n.move(ctx, kinds, rng)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// move makes one split or transfer. If both kinds are enabled, a third are splits.
func (n *Nemesis) move(ctx context.Context, kinds []Fault, rng *rand.Rand) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	kind := kinds[0]
	if len(kinds) > 1 {
		kind = []Fault{Split, Transfer, Transfer}[rng.IntN(3)]
	}
	if kind == Split && n.moves.splits >= maxSplits {
		if len(kinds) == 1 {
			return
		}
		kind = Transfer
	}
	var err error
	if kind == Split {
		if err = n.split(ctx, rng); err == nil {
			n.moves.splits++
		}
	} else if err = n.transfer(ctx, rng); err == nil {
		n.moves.transfers++
	}
	if err != nil {
		n.moves.failed++
	}
}

func (n *Nemesis) split(ctx context.Context, rng *rand.Rand) error {
	if e := n.Load.events; e != nil {
		defer e.split(ctx, rng)
	}
	if t := n.Load.transactions; t != nil {
		defer t.split(ctx, rng)
	}
	if a := n.Load.app; a != nil {
		defer a.split(ctx, 1+rng.IntN(restingTenant-1))
	}
	if b := n.Load.backups; b != nil {
		defer b.orders.split(ctx, rng)
	}
	id := rng.IntN(len(n.Load.writers))
	_, err := n.Load.admin.Keyspace(keyspace).Split(ctx, uniqueKey(id, rng.IntN(n.Load.writers[id].len()+1)))
	return err
}

func (n *Nemesis) transfer(ctx context.Context, rng *rand.Rand) error {
	ranges, err := n.Load.admin.Ranges(ctx)
	if err != nil {
		return err
	}
	r := ranges[rng.IntN(len(ranges))]
	return n.Load.admin.TransferRange(ctx, r.ID, r.Replicas[rng.IntN(len(r.Replicas))].Store)
}

// busiest returns the index of the node that leads most ranges of the load. ok is false if the cluster does not answer.
func (n *Nemesis) busiest(ctx context.Context) (index int, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	ranges, err := n.Load.admin.Keyspace(keyspace).Ranges(ctx)
	if err != nil {
		return 0, false
	}
	leads := make(map[client.StoreID]int)
	for _, r := range ranges {
		leads[r.Leaseholder]++
	}
	for i, x := range n.Cluster.Nodes() {
		store := client.StoreID(x.Block().Store)
		if leads[store] > leads[client.StoreID(n.Cluster.Nodes()[index].Block().Store)] {
			index = i
		}
	}
	return index, true
}

// Counts returns the number of faults by kind. REQUIRES: the function that MoveInBackground returned was called.
func (n *Nemesis) Counts() map[Fault]int {
	out := make(map[Fault]int)
	for _, i := range n.incidents {
		out[i.Fault]++
	}
	if n.moves.splits > 0 {
		out[Split] = n.moves.splits
	}
	if n.moves.transfers > 0 {
		out[Transfer] = n.moves.transfers
	}
	return out
}

// Report returns a table of the faults. REQUIRES: the function that MoveInBackground returned was called.
func (n *Nemesis) Report() string {
	var out strings.Builder
	counts := n.Counts()
	fmt.Fprintf(&out, "%d kills, %d pauses, %d partitions, %d splits, %d transfers (%d moves failed)\n",
		counts[Kill], counts[Pause], counts[Partition], n.moves.splits, n.moves.transfers, n.moves.failed)
	fmt.Fprintln(&out, Heading)
	var most time.Duration
	for _, i := range n.incidents {
		fmt.Fprintln(&out, i)
		most = max(most, i.Most)
	}
	fmt.Fprintf(&out, "longest pause of writes on a range: %s", round(most))
	return out.String()
}

// Heading is the heading of a table of incidents.
var Heading = fmt.Sprintf("%9s  %-9s %-36s %8s %8s %8s %8s %8s %8s %8s", "at", "fault", "of", "lasted", "serve", "ready", "writes", "pause", "(least)", "accounts")

func names(nodes []*cluster.Node) string {
	return strings.Join(lists.Map(nodes, (*cluster.Node).Name), ",")
}
