package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/readahead"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// DB is a client of one cluster. It is safe for concurrent use, and a process needs only one. Open makes it.
//
// A DB is also a Target, for function calls that touch no key.
type DB struct {
	hiddenEntries `yaml:"-"` //lint:ignore U1000 rawclient.Of calls its promoted method

	o      Options
	driver *transport.Driver
	conns  *transport.Conns
	nodes  directory
	// bulkWriters counts the BulkWriters that have not ended with a successful Close.
	bulkWriters atomic.Int64
	parked      atomic.Int64 // questions about tasks that may be parked at the moment
	// polling counts the other requests for tasks.
	polling   atomic.Int64
	upgraded  atomic.Bool // see holdsWriters
	freshness freshness
	pings     singleflight.Group // by the address of the node; see awaitSilence

	ahead      readahead.Pool // of scans and lists of tasks
	hints      txHints
	homeRules  sync.Map // from appFunction to homeRule, only for functions that have existed
	readOnly   sync.Map // has the appFunction of each function that is known not to write, in or outside an app
	contention struct { // see Stats
		conflicts, waits atomic.Uint64
		waited           atomic.Int64
	}

	scanHoldAfter, dropHeardAfter, watchHoldEvery time.Duration // the constants of these names; tests change them
	// closeWait is the longest time that Close waits for the ranges to release the sessions. Tests change it.
	closeWait time.Duration

	life struct {
		sync.Mutex
		ctx    context.Context
		cancel context.CancelFunc
		closed bool
		tasks  sync.WaitGroup
		// releases are closed one after the other when holds have been released. Close waits for them.
		releases []<-chan struct{}
	}
}

// Open connects to a cluster. It returns as soon as one of the addresses has answered. While none does, it tries them
// again until the context's deadline, or Options.Timeout without one, and then returns the last error. If the options
// are invalid, the error is *InvalidArgumentError. Call Close when the DB is not needed any more.
func Open(ctx context.Context, o Options) (*DB, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	db := &DB{
		o: o, closeWait: clientcore.ReleaseTime,
		scanHoldAfter: scanHoldAfter, dropHeardAfter: dropHeardAfter, watchHoldEvery: watchHoldEvery,
	}
	rawclient.Of(db).db = db
	db.life.ctx, db.life.cancel = context.WithCancel(context.Background())
	db.ahead.MaxRequests, db.ahead.MaxBytes = requestsAhead, bytesAhead
	if o.MaxInFlight > 0 {
		db.ahead.MaxRequests = min(requestsAhead, int64(o.MaxInFlight/4))
	}
	db.nodes.seeds = o.Addrs
	db.nodes.keyspaces = make(map[string]*Keyspace)
	core := clientcore.Options{
		Rand:           rand.New(rand.NewChaCha8(seed())),
		MaxOps:         o.MaxInFlight,
		MaxBytes:       o.MaxInFlightBytes,
		RetryMin:       o.Retry.Min,
		RetryMax:       o.Retry.Max,
		AttemptTimeout: o.Retry.Attempt,
		Policy:         policies[o.Balance.Policy],
		Weight:         o.Balance.weight,
		Zone:           o.Zone,
		Region:         o.Region,
	}
	db.conns = transport.NewConns(transport.ConnOptions{
		Entries: o.Addrs, Credentials: o.credentials(), Dial: o.dialer(ctx), Token: o.Token, Spawn: db.spawn,
		InNode: o.local != nil,
	})
	db.driver = transport.NewDriver(transport.DriverOptions{
		Core: core, Conns: db.conns, Machine: machine.From(ctx), Local: o.local,
		FetchRoutes: db.fetchRoutes, OnRetry: traceRetry,
	})

	ctx, cancel := context.WithTimeout(ctx, budget(ctx, o.Timeout))
	defer cancel()
	m, err := db.findCluster(ctx)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	db.conns.SetClusterID(m.ClusterId) // nodes of other clusters refuse requests that name this one
	if addrs := db.conns.Established(); len(addrs) == 1 {
		db.nodes.beginWith(addrs[0])
	}
	db.learn(m)
	return db, nil
}

// Close ends all operations with ErrClosed and closes all connections. Writes and calls that were in progress fail
// with *AmbiguousError.
//
// Close also tells the ranges that this DB wrote to that they need not keep the results of its writes for retries any
// longer, and waits up to 100 ms for their answers. If a process ends without Close, the ranges keep these results until two
// seconds after the deadline of the last write. If making a Hold has just failed, Close waits up to 3 s until the cluster has
// forgotten it.
func (db *DB) Close() error {
	db.life.Lock()
	releases := db.life.releases
	db.life.releases = nil
	db.life.Unlock()
	for _, released := range releases {
		<-released // within releaseTime
	}
	db.life.Lock()
	if db.life.closed {
		db.life.Unlock()
		return nil
	}
	db.life.closed = true
	db.life.Unlock()
	db.driver.Close(db.closeWait)
	db.life.cancel()
	db.conns.Close()
	db.life.tasks.Wait()
	return nil
}

// Stats are the counters of a DB since Open.
type Stats struct {
	BytesSent     uint64 // on the network, including the overhead of TLS and HTTP/2
	BytesReceived uint64
	Requests      uint64 // requests for records and function calls, including retries
	Retries       uint64 // how many of Requests were retries

	Conflicts uint64        // runs of transactions and procedures that ended in a conflict
	Waits     uint64        // reads of Transact that waited for a reserved key
	WaitTime  time.Duration // the total duration of those waits
}

// Stats returns the counters of this DB.
func (db *DB) Stats() Stats {
	s, _ := db.driver.Stats()
	sent, received := db.conns.Traffic()
	return Stats{
		BytesSent:     sent,
		BytesReceived: received,
		Requests:      s.Requests,
		Retries:       s.Retries,
		Conflicts:     db.contention.conflicts.Load(),
		Waits:         db.contention.waits.Load(),
		WaitTime:      time.Duration(db.contention.waited.Load()),
	}
}

// interrupted returns an error if the context has ended or the DB is closed, and nil otherwise.
func (db *DB) interrupted(ctx context.Context) error {
	if ctx.Err() != nil {
		return transport.ContextError(ctx)
	}
	if db.life.ctx.Err() != nil {
		return ErrClosed
	}
	return nil
}

// spawn runs a task on a goroutine that Close waits for. It returns false if the DB is closed.
func (db *DB) spawn(f func(context.Context)) bool {
	db.life.Lock()
	defer db.life.Unlock()
	if db.life.closed {
		return false
	}
	db.life.tasks.Go(func() { f(db.life.ctx) })
	return true
}

// fetchRoutes asks one node after another for the routes that the driver lacks.
func (db *DB) fetchRoutes(ctx context.Context, req *locuspb.RoutesRequest) error {
	m, err := message.AllRoutes(req, func(req *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
		return call(ctx, db, true, rpc(service.Routes, req))
	})
	if err == nil {
		db.learn(m)
	}
	return err
}

// findSlowNodes fetches the list of nodes in the background if a request has taken long.
func (db *DB) findSlowNodes(began time.Time) {
	db.nodes.mu.Lock()
	defer db.nodes.mu.Unlock()
	if time.Since(began) > clientcore.SlowAnswer && time.Since(db.nodes.listedAt) > clientcore.AskNodesEvery {
		db.nodes.listedAt = time.Now()
		db.spawn(func(life context.Context) {
			_ = db.fetchRoutes(life, &locuspb.RoutesRequest{Span: &locuspb.Span{}, Limit: 1})
		})
	}
}

// learn records the nodes and routes of a response.
func (db *DB) learn(m *locuspb.RoutesResponse) {
	if len(m.Nodes) > 0 {
		if !db.o.DirectOnly {
			db.conns.SetMembers(m.Nodes)
		}
		addrs := db.nodes.set(m.Nodes)
		db.driver.SetNodes(m.Nodes)
		db.conns.Retain(addrs)
	}
	db.driver.RoutesArrived(m)
}

func (b BalanceOptions) weight(n *locuspb.NodeInfo) int {
	if w, ok := b.Weights[n.GetAddress()]; ok {
		return w
	}
	return 1
}

// directory is what a DB knows about the cluster in addition to routes: the addresses of nodes, and keyspaces by
// name.
type directory struct {
	mu        sync.Mutex
	seeds     []string
	addrs     []string      // of the nodes, except those that are known to be dead
	ids       []ids.StoreID // of the same nodes
	turn      int
	first     string               // the address that answered Open
	firstLeft int                  // how many more calls begin with it
	silent    map[string]time.Time // when a node last failed to answer in time
	slow      map[string]bool      // by address
	listedAt  time.Time            // when the nodes were last set or asked for
	keyspaces map[string]*Keyspace
	// foreign has the times of the rounds in which the seeds have led to another cluster (rule L25).
	foreign struct{ first, last time.Time }
}

// set records the nodes and returns all addresses that are still in use.
func (d *directory) set(nodes []*locuspb.NodeInfo) map[string]bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	keep := make(map[string]bool)
	for _, a := range d.seeds {
		keep[a] = true
	}
	d.addrs = d.addrs[:0]
	d.ids = d.ids[:0]
	d.slow = map[string]bool{}
	d.listedAt = time.Now()
	for _, n := range nodes {
		if n.GetAddress() == "" || n.State == "left" {
			continue
		}
		keep[n.Address] = true
		if n.State != "dead" {
			d.slow[n.Address] = n.Slow != ""
			d.addrs, d.ids = append(d.addrs, n.Address), append(d.ids, ids.StoreID(n.StoreId))
		}
	}
	return keep
}

// storeAddress says how to reach a store, and whether it has failed to answer lately.
type storeAddress struct {
	id     ids.StoreID
	addr   string
	silent bool
}

// stores lists the stores that are not known to be dead.
func (d *directory) stores() []storeAddress {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := make([]storeAddress, len(d.addrs))
	for i, addr := range d.addrs {
		list[i] = storeAddress{d.ids[i], addr, time.Since(d.silent[addr]) < silentFor}
	}
	return list
}

// firstCalls is how many calls after Open go to the node that has answered it: enough to look up a keyspace and its routes.
// If they took turns like later ones, a client that makes a single request would connect to three nodes.
const firstCalls = 2

// beginWith makes the next firstCalls calls try an address first.
func (d *directory) beginWith(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.first, d.firstLeft = addr, firstCalls
}

// silentFor is how long a node that did not answer is asked after all others. After that time gRPC has noticed a dead
// connection.
const silentFor = 15 * time.Second

func (d *directory) isSilent(addr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.silent[addr]) < silentFor
}

func (d *directory) markSilent(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.silent == nil {
		d.silent = make(map[string]time.Time)
	}
	d.silent[addr] = time.Now()
	maps.DeleteFunc(d.silent, func(_ string, at time.Time) bool { return time.Since(at) > silentFor })
}

// order lists all addresses in the order in which to try them: the known nodes, beginning with a different one each
// time (but see firstCalls), then the configured addresses. Nodes that are slow or did not answer lately come last.
func (d *directory) order() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.turn++
	var out []string
	seen := make(map[string]bool)
	if d.firstLeft > 0 {
		d.firstLeft--
		out, seen[d.first] = append(out, d.first), true
	}
	for _, list := range [][]string{d.addrs, d.seeds} {
		for i := range list {
			if a := list[(i+d.turn)%len(list)]; !seen[a] {
				seen[a] = true
				out = append(out, a)
			}
		}
	}
	late := func(addr string) int {
		if time.Since(d.silent[addr]) < silentFor || d.slow[addr] && time.Since(d.listedAt) < clientcore.AvoidSlowFor {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(out, func(a, b string) int { return late(a) - late(b) })
	return out
}

// roundPause is the pause after all nodes were tried without success.
const roundPause = 100 * time.Millisecond
