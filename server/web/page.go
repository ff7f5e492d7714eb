package web

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
)

const (
	// rest is the shortest time between two questions to the cluster.
	rest = 2 * time.Second
	// restRanges lengthens the rest by a second for so many ranges, because listing them costs the leaseholders time.
	restRanges = 5000
	// patience is how long a request waits for a new answer while there is one that is not older than oldest.
	patience = 80 * time.Millisecond
	oldest   = 10 * time.Second
	// limit bounds a question to the cluster. Without a placement driver the answer takes up to three seconds, and
	// without some nodes too. sideLimit bounds what the page can do without.
	limit     = 10 * time.Second
	sideLimit = 4 * time.Second
)

// Cluster is what the page asks. *client.DB is one.
type Cluster interface {
	Status(ctx context.Context) (client.Status, error)
	Nodes(ctx context.Context) ([]client.NodeInfo, error)
	Keyspaces(ctx context.Context) ([]client.KeyspaceInfo, error)
	Ranges(ctx context.Context) ([]client.RangeInfo, error)
	Functions(ctx context.Context) ([]client.FunctionInfo, error)
	FunctionStats(ctx context.Context, name string, opts ...client.StatsOption) (client.FunctionReport, error)
	Jobs(ctx context.Context) ([]client.JobStatus, error)
}

var _ Cluster = (*client.DB)(nil)

// Page is the handler of "/" and "/cluster.json". Make it with New, end it with Close.
type Page struct {
	mux    *http.ServeMux
	store  client.StoreID
	open   func(context.Context) (Cluster, error)
	life   context.Context // of the questions
	cancel context.CancelFunc
	asking sync.WaitGroup
	sides  sides // of the last question; only ask uses it
	mu     struct {
		sync.Mutex
		last *answer       // nil: none yet
		done chan struct{} // closed when the question that is under way has its answer; nil: there is none
	}
}

// answer is what the cluster said, ready to be sent.
type answer struct {
	at     time.Time
	rest   time.Duration // how long the cluster is left alone afterwards
	err    error         // if not nil, there is no body
	body   []byte        // JSON
	packed []byte        // the same, compressed by gzip
}

// New makes the page of the node with a store. open returns the client; it is called when the page needs it.
func New(store client.StoreID, open func(context.Context) (Cluster, error)) *Page {
	p := &Page{mux: http.NewServeMux(), store: store, open: open}
	p.life, p.cancel = context.WithCancel(context.Background())
	p.mux.HandleFunc("GET /{$}", serveDocument)
	p.mux.HandleFunc("GET /cluster.json", p.serveCluster)
	return p
}

// ServeHTTP implements http.Handler.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.mux.ServeHTTP(w, r) }

// Close ends the question that is under way. Later requests get an error.
func (p *Page) Close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.asking.Wait()
}

func (p *Page) serveCluster(w http.ResponseWriter, r *http.Request) {
	a := p.answer(r.Context())
	h := w.Header()
	keepPrivate(h)
	switch {
	case a == nil: // the browser has gone, or the node stops
		http.Error(w, "the node is stopping", http.StatusServiceUnavailable)
		return
	case a.err != nil:
		http.Error(w, a.err.Error(), http.StatusServiceUnavailable)
		return
	}
	tag := `"` + strconv.FormatInt(a.at.UnixNano(), 36) + `"`
	h.Set("ETag", tag)
	if r.Header.Get("If-None-Match") == tag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", "application/json")
	h.Set("Locus-Age", strconv.FormatInt(time.Since(a.at).Milliseconds(), 10))
	writePacked(w, r, a.body, a.packed)
}

// keepPrivate keeps an answer out of caches and of other websites' pages.
func keepPrivate(h http.Header) {
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
}

// answer returns an answer of the cluster: a new one if it comes in time, else the last one. It returns nil if ctx or the
// page ends before there is one.
func (p *Page) answer(ctx context.Context) *answer {
	p.mu.Lock()
	last := p.mu.last
	if last != nil && time.Since(last.at) < last.rest || p.life.Err() != nil {
		p.mu.Unlock()
		return last
	}
	if p.mu.done == nil {
		p.mu.done = make(chan struct{})
		p.asking.Go(p.ask)
	}
	done := p.mu.done
	p.mu.Unlock()

	var enough <-chan time.Time // never, if there is nothing to send instead
	if last != nil && last.err == nil && time.Since(last.at) < oldest {
		enough = time.After(patience)
	}
	select {
	case <-done:
	case <-enough:
		return last
	case <-ctx.Done():
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.last
}

// ask asks the cluster and keeps the answer.
func (p *Page) ask() {
	ctx, cancel := context.WithTimeout(p.life, limit)
	defer cancel()
	a := &answer{at: time.Now(), rest: rest}
	db, err := p.open(ctx)
	if err == nil {
		var v *clusterState
		if v, err = question(ctx, db, &p.sides); err == nil {
			v.Store = uint64(p.store)
			a.rest += time.Duration(v.Ranges) * time.Second / restRanges
			a.body, a.packed, err = v.pack()
		}
	}
	a.err = err
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.last = a
	close(p.mu.done)
	p.mu.done = nil
}

// question asks for everything at a time. last has the side facts of the last question, which stay if there are none.
func question(ctx context.Context, db Cluster, last *sides) (*clusterState, error) {
	side, cancel := context.WithTimeout(ctx, sideLimit)
	defer cancel()
	in := facts{sides: *last}
	var errs [3]error
	var wg sync.WaitGroup
	wg.Go(func() { in.status, errs[0] = db.Status(ctx) })
	wg.Go(func() { in.nodes, errs[1] = db.Nodes(ctx) })
	wg.Go(func() { in.ranges, errs[2] = db.Ranges(ctx) })
	wg.Go(func() { keep(&in.keyspaces)(db.Keyspaces(side)) })
	wg.Go(func() { keep(&in.functions)(db.Functions(side)) })
	wg.Go(func() { keep(&in.stats)(db.FunctionStats(side, "")) })
	wg.Go(func() {
		jobs, err := shownJobs(side, db)
		keep(&in.jobs)(jobs, err)
		in.failed = health.Failed("the list of jobs", err)
		if reader, ok := db.(*client.DB); ok && err == nil {
			in.failed, in.ofApps = health.Apps(side, reader)
		}
	})
	wg.Wait()
	*last = in.sides
	if err := cmp.Or(errs[0], errs[1], errs[2]); err != nil {
		return nil, err
	}
	return newClusterState(&in), nil
}

// keep returns a function that takes an answer over, unless there was an error.
func keep[T any](to *T) func(T, error) {
	return func(v T, err error) {
		if err == nil {
			*to = v
		}
	}
}
