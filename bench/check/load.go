package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/version"
)

// opTimeout is how long an operation may take. It is longer than any recovery, so that few outcomes stay unknown.
const opTimeout = 90 * time.Second

// Each client has two writers, each for another range, so that no writer waits for a range other than its own.
const writersPerClient = 2

// Load is a set of clients that work until Stop, and a record of what they were told.
type Load struct {
	target
	every  time.Duration   // minimum time between the starts of a goroutine's operations
	ctx    context.Context // ends with the first violation, which is its cause
	fail   context.CancelCauseFunc
	quit   chan struct{}
	once   sync.Once // closes quit
	wg     sync.WaitGroup
	clock  *history.Recorder // history of the registers; all of the load uses its clock
	acks   acks
	admin  conn
	errors errorCounts

	clients  []*worker
	writers  []*ledger
	counters [counters]*counterLog
	cuts     cuts
	events   *events // nil: there are no workloads for events
	noEvents string  // why the cluster can't have them
	reads    atomic.Int64
	lastPut  atomic.Uint64 // the timestamp of the unique key that was acknowledged last
	register struct {
		ops         atomic.Int64 // number of operations, which determines the generation
		generations atomic.Int64
		// versioned: the cluster's version excludes releases in which two puts of a key can share a timestamp.
		versioned bool
	}

	transactions   *transactions // nil: there are no workloads for transactions
	noTransactions string        // why the cluster can't have them
	relayClients   []conn

	app       *appLoad      // nil: there is no workload for an app
	hasApps   bool          // the cluster supports apps
	backups   *backups      // nil: there is no continuous backup
	merges    *merges       // nil: there is no workload for merges
	retention time.Duration // the nodes' retention window

	hasCounter bool         // the nodes have the function of addTo, which programs that embed them may lack
	uncompared atomic.Int64 // as in Summary
}

// worker is one client.
type worker struct {
	load    *Load
	db      conn
	ks      *client.Keyspace
	session session
	process *process // the client as the registers' history sees it
}

// shortAttempt is the timeout after which half of the clients try another replica. These clients find a new leaseholder
// as soon as there is one, while the others still ask the old one. So the load notices if both answer.
const shortAttempt = 100 * time.Millisecond

// goroutines is the number of goroutines of a client, each with one operation under way.
const goroutines = writersPerClient + 4

// writersOfEach returns how many writers each of some clients has. Few clients have more, so that each prefix gets a writer.
func writersOfEach(clients int) int { return max(writersPerClient, (prefixes+clients-1)/clients) }

// Start creates the keyspace and starts the clients. every is the minimum time between the starts of a goroutine's
// operations; 0 means no limit. The caller must call Stop to end the load, and Close to close its connections.
func Start(ctx context.Context, c *cluster.Cluster, clients int, every time.Duration) (*Load, error) {
	return startLoad(ctx, ownTarget(c), clients, every, defaultRetention)
}

// startLoad is Start with the retention window that applies if the nodes are of a release that does not report it.
func startLoad(ctx context.Context, t target, clients int, every, retention time.Duration) (*Load, error) {
	l := &Load{target: t, every: every, retention: retention, quit: make(chan struct{}), clock: history.NewRecorder()}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	if err := l.connect(ctx, clients); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	l.wg.Go(l.watch)
	l.acks.begin()
	for i, w := range l.clients {
		for j := range writersOfEach(clients) {
			l.run(w.write, writersOfEach(clients)*i+j)
		}
		l.run(w.read, i)
		if l.hasCounter {
			l.run(w.count, i)
		}
		l.run(w.work, i)
		l.run(w.snapshot, i)
	}
	return l, nil
}

// connect creates the clients and the keyspace.
func (l *Load) connect(ctx context.Context, clients int) error {
	var err error
	if l.admin, err = l.open(ctx, 0); err != nil {
		return err
	}
	if err := l.admin.CreateKeyspace(ctx, keyspace, client.KeyspaceOptions{SplitAt: splitKeys()}); err != nil {
		return err
	}
	status, err := l.admin.Status(ctx)
	if err != nil {
		return err
	}
	l.retention = cmp.Or(status.Retention, l.retention)
	l.hasApps = version.Number(status.Upgrade.Version) >= version.Apps
	l.register.versioned = version.Number(status.Upgrade.Version) >= version.Expiry
	functions, err := l.admin.Functions(ctx)
	if err != nil {
		return err
	}
	l.hasCounter = slices.ContainsFunc(functions, func(f client.FunctionInfo) bool { return f.Name == counterFunction && f.Runtime == "native" })
	for i := range l.counters {
		l.counters[i] = &counterLog{}
	}
	for range clients * writersOfEach(clients) {
		l.writers = append(l.writers, &ledger{})
	}
	for i := range clients {
		db, err := l.open(ctx, time.Duration(i%2)*(shortAttempt+3*l.rtt)) // a commit takes up to three round trips
		if err != nil {
			return err
		}
		l.clients = append(l.clients, &worker{load: l, db: db, ks: db.Keyspace(keyspace)})
	}
	return nil
}

// abandon cancels the operations under way.
func (l *Load) abandon() { l.fail(nil) }

// Close ends the load without waiting for its operations, and closes its clients.
func (l *Load) Close() error {
	l.abandon()
	l.Stop()
	if l.events != nil {
		l.events.watching.Wait()
	}
	errs := lists.Map(l.clients, func(w *worker) error { return w.db.Close() })
	errs = append(errs, lists.Map(l.relayClients, conn.Close)...)
	if l.admin.DB != nil {
		errs = append(errs, l.admin.Close())
	}
	return errors.Join(errs...)
}

// Context ends with the first violation, or when a node ends unexpectedly.
func (l *Load) Context() context.Context { return l.ctx }

// Admin returns a client for inspecting the cluster while the load runs.
func (l *Load) Admin() *client.DB { return l.admin.DB }

// run calls step repeatedly, with increasing numbers, until the load stops.
func (l *Load) run(step func(ctx context.Context, id, n int, rng *rand.Rand), id int) {
	l.wg.Go(func() {
		rng := rand.New(rand.NewPCG(uint64(id), rand.Uint64()))
		for n := range retry.Pace(l.ctx, l.every) {
			select {
			case <-l.quit:
				return
			case <-l.ctx.Done():
				return
			default:
			}
			ctx, cancel := context.WithTimeout(l.ctx, opTimeout)
			step(ctx, id, n, rng)
			cancel()
		}
	})
}

// watch ends the load if a node ends unexpectedly, or if the user lacks a permission. A workload whose requests are all
// refused would check nothing.
func (l *Load) watch() {
	tick := time.NewTicker(5 * pollEvery)
	defer tick.Stop()
	for {
		select {
		case <-l.quit:
			return
		case <-l.ctx.Done():
			return
		case <-tick.C:
		}
		if err := l.errors.denial(); err != nil {
			l.fail(err)
		}
		if l.existing() {
			continue
		}
		if found := l.cluster.Crashes(); len(found) > 0 {
			l.fail(fmt.Errorf("a node ended by itself: %s", found[0]))
		}
	}
}

// Stop waits for the operations under way and starts no more.
func (l *Load) Stop() {
	l.once.Do(func() { close(l.quit) })
	l.wg.Wait()
}

// violation ends the load with a violation: a client was told something about a key that can't be true.
func (l *Load) violation(key []byte, format string, args ...any) {
	l.fail(&Violation{Key: string(key), Reason: fmt.Errorf(format, args...)})
}

// Failure returns the violation that ended the load, or else err.
func (l *Load) Failure(err error) error {
	if cause := context.Cause(l.ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// AwaitWrites waits until every initial range has accepted a write after since.
func (l *Load) AwaitWrites(ctx context.Context, since time.Time, within time.Duration) error {
	err := Poll(ctx, within, func() (bool, error) { return l.acks.silent(since) < 0, nil })
	if err != nil {
		l.saveGoroutines(ctx)
		return fmt.Errorf("prefix %c takes no write: %w", prefix(max(0, l.acks.silent(since))), err)
	}
	return nil
}

// saveGoroutines saves the stacks of each node that answers next to its log, to explain a stall.
func (l *Load) saveGoroutines(ctx context.Context) {
	if l.existing() {
		return
	}
	for _, n := range l.cluster.Nodes() {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		if stacks, err := n.Goroutines(ctx); err == nil {
			_ = os.WriteFile(n.Log()+".goroutines", stacks, 0o600) // the stall is the error to report
		}
		cancel()
	}
}

// ResetPauses starts a new measurement of the pauses of writes.
func (l *Load) ResetPauses() { l.acks.reset() }

// Pauses returns the longest time for which an initial range accepted no write since the last reset, and the shortest
// of the ranges' longest pauses.
func (l *Load) Pauses() (most, least time.Duration) { return l.acks.pauses() }

// Written returns the number of acknowledged unique keys.
func (l *Load) Written() int { return l.acks.total() }

// outcomeOf returns the outcome of a write that returned err, and counts the error.
func (l *Load) outcomeOf(what string, err error) outcome {
	if err == nil {
		return acknowledged
	}
	l.errors.add(what, err)
	if errors.As(err, new(*client.AmbiguousError)) || errors.Is(err, client.ErrSessionExpired) {
		return ambiguous
	}
	return refused
}

// write writes the next unique key of a writer.
func (w *worker) write(ctx context.Context, id, n int, _ *rand.Rand) {
	key := uniqueKey(id, n)
	call := w.load.clock.Now()
	ts, err := w.ks.Put(ctx, key, uniqueValue(key))
	w.wrote(history.Event{Call: call, Return: w.load.clock.Now(), Timestamp: uint64(ts), Write: true, Name: string(key)})
	o := w.load.outcomeOf("put", err)
	w.load.writers[id].add(o, uint64(ts))
	if o == acknowledged {
		w.load.acks.add(id % prefixes)
		w.load.lastPut.Store(uint64(ts))
	}
}

// wrote records an acknowledged write. A write without a timestamp was not acknowledged.
func (w *worker) wrote(e history.Event) {
	w.session.add(e)
	w.load.cuts.acknowledged(e)
}

// read reads a key that was acknowledged.
func (w *worker) read(ctx context.Context, _, _ int, rng *rand.Rand) {
	id := rng.IntN(len(w.load.writers))
	written := w.load.writers[id].len()
	if written == 0 {
		_ = Sleep(ctx, pollEvery)
		return
	}
	n := rng.IntN(written)
	if rng.IntN(2) == 0 {
		n = written - 1 // a stale read would miss the newest key
	}
	w.readUnique(ctx, id, n)
}

// readUnique reads a unique key, which must exist if its write was acknowledged.
func (w *worker) readUnique(ctx context.Context, id, n int) {
	o, ts := w.load.writers[id].get(n)
	if o != acknowledged {
		return
	}
	key := uniqueKey(id, n)
	call := w.load.clock.Now()
	item, err := w.ks.Get(ctx, key)
	answered := w.load.clock.Now()
	switch {
	case errors.Is(err, client.ErrNotFound):
		w.load.violation(key, "%s was acknowledged at %d before it was read, in [%d,%d], and is not found", key, ts, call, answered)
	case err != nil:
		w.load.errors.add("get", err)
		return
	case string(item.Value) != string(uniqueValue(key)):
		w.load.violation(key, "%s has the value %q", key, item.Value)
	case uint64(item.Timestamp) != ts:
		w.load.violation(key, "%s has the timestamp %d; its writer was told %d", key, item.Timestamp, ts)
	}
	w.session.add(history.Event{Call: call, Return: answered, Timestamp: uint64(item.Timestamp), Name: string(key)})
	w.load.reads.Add(1)
}

// staleClient is a client whose routes are from the time when it was opened. It learns about new leaseholders only when
// it sends a request.
type staleClient struct{ *worker }

func (l *Load) newStaleClient(ctx context.Context) (*staleClient, error) {
	db, err := l.open(ctx, 0)
	if err != nil {
		return nil, err
	}
	s := &staleClient{&worker{load: l, db: db, ks: db.Keyspace(keyspace)}}
	s.readNewest(ctx)()
	return s, nil
}

func (s *staleClient) close() { _ = s.db.Close() } // its only operations are reads

// readNewest starts a read of each writer's newest key. The returned function waits for the answers.
func (s *staleClient) readNewest(ctx context.Context) (wait func()) {
	var wg sync.WaitGroup
	for id, w := range s.load.writers {
		if n := w.len(); n > 0 {
			wg.Go(func() { s.readUnique(ctx, id, n-1) })
		}
	}
	return wg.Wait
}

// counterLog records what the callers of one counter were told.
type counterLog struct {
	mu      sync.Mutex
	adds    []history.Addition
	unknown []int64
}

const counterFunction = "counter"

var addTo = client.NewFunc[int64, int64](counterFunction)

// optimistic is the share of calls in optimistic mode, which run outside of the range's sequencer: one in four. The
// other calls use the same keys, so that optimistic calls often have to run again.
const optimistic = 4

// count calls the counter function.
func (w *worker) count(ctx context.Context, _, _ int, rng *rand.Rand) {
	i := rng.IntN(len(w.load.counters))
	amount := 1 + rng.Int64N(5)
	a := history.Addition{Amount: amount, Optimistic: rng.IntN(optimistic) == 0, Call: w.load.clock.Now()}
	var opts []client.CallOption
	what := "call"
	if a.Optimistic {
		opts, what = append(opts, client.Optimistic()), "optimistic call"
	}
	r, err := addTo.Do(ctx, w.ks.Key(counterKey(i)), amount, opts...)
	a.Return = w.load.clock.Now()
	a.Sum = r.Value
	a.Timestamp = uint64(r.Timestamp)
	w.wrote(history.Event{Call: a.Call, Return: a.Return, Timestamp: a.Timestamp, Write: true, Name: string(counterKey(i))})
	log := w.load.counters[i]
	log.mu.Lock()
	defer log.mu.Unlock()
	switch w.load.outcomeOf(what, err) {
	case acknowledged:
		log.adds = append(log.adds, a)
	case ambiguous:
		log.unknown = append(log.unknown, amount)
	}
}

// errorCounts counts errors by operation and text.
type errorCounts struct {
	mu     sync.Mutex
	counts map[string]int
	denied error // the first refusal for lack of a permission or of valid credentials
}

func (e *errorCounts) add(what string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.counts == nil {
		e.counts = make(map[string]int)
	}
	if text := fmt.Sprintf("%s: %T: %v", what, err, err); len(e.counts) < 100 || e.counts[text] > 0 {
		e.counts[text]++ // texts differ in details, and 100 of them show what happens
	}
	if e.denied == nil && errors.Is(err, client.ErrPermission) {
		e.denied = fmt.Errorf("%s: %w", what, err)
	}
}

func (e *errorCounts) denial() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.denied
}

func (e *errorCounts) String() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var out strings.Builder
	for _, text := range slices.Sorted(maps.Keys(e.counts)) {
		fmt.Fprintf(&out, "\n  %6d  %s", e.counts[text], text)
	}
	return out.String()
}
