package server

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
)

// driverPeriod is how often the node checks whether it should run the placement driver, and lets the driver plan.
const driverPeriod = 100 * time.Millisecond

// driverHost runs the placement driver while this node is the leaseholder of the system range. Each term of that
// range gets a new driver, because what the previous one knew may be out of date.
type driverHost struct {
	store   store
	system  *system
	catalog *catalog
	options placement.Options // without Records, Eraser and Self
	self    func() *locuspb.NodeInfo
	// announce gossips the term in which the driver runs here; 0: it does not.
	announce func(term ids.Term)
	// hint returns the address of the node that probably runs the driver.
	hint func() string
	// previous names the store whose node ran the driver before this one, once for each change; empty if there was none, or
	// it is not known.
	previous func() string
	// knownRanges returns the descriptors that this node has, and askForRanges gets those that other nodes have.
	knownRanges    func() []*topology.Descriptor
	askForRanges   func(ctx context.Context)
	askedForRanges time.Time // used by run only
	// awaited has a signal if a caller has begun to wait for the heartbeats of all nodes.
	awaited chan struct{}
	log     *slog.Logger

	mu struct {
		sync.Mutex
		term   *term
		closed bool
	}
	wg sync.WaitGroup
}

// term is the driver of one term of the system range.
type term struct {
	number ids.Term
	driver *placement.Driver
	cancel context.CancelFunc
	lost   bool // the driver has lost its term
}

// run starts and stops drivers until ctx ends, and lets them plan. The parameter also is a function that run calls in
// each period, so that an idle node needs one ticker less.
func (h *driverHost) run(ctx context.Context, also func()) {
	ticker := time.NewTicker(driverPeriod)
	defer ticker.Stop()
	for {
		h.reconcile()
		if d, err := h.driver(); err == nil {
			d.Tick()
			h.findRanges(ctx, d)
		}
		also()
		select {
		case <-ctx.Done():
			h.close()
			return
		case <-ticker.C:
		}
	}
}

// reconcile starts or stops a driver, according to who leads the system range.
func (h *driverHost) reconcile() {
	info, ok := h.store.Range(ids.SystemRange)
	leads := ok && info.Leaseholder
	h.mu.Lock()
	t := h.mu.term
	switch {
	case t != nil && (!leads || t.number != info.Term || t.lost):
		h.mu.term = nil
		h.mu.Unlock()
		t.end()
		h.log.Info("placement driver stopped here", "term", t.number)
		h.announce(0)
		return // the next call starts the driver of the new term
	case t == nil && leads && !h.mu.closed:
		t = h.open(info.Term)
		h.mu.term = t
	default:
		t = nil
	}
	h.mu.Unlock()
	if t != nil {
		h.logStart(t.number)
		t.driver.Remember(h.knownRanges())
		t.driver.Start()
		h.announce(t.number)
	}
}

// open creates the driver of a term.
func (h *driverHost) open(number ids.Term) *term {
	ctx, cancel := context.WithCancel(context.Background())
	t := &term{number: number, cancel: cancel}
	r := &records{ctx: ctx, system: h.system, spawn: h.wg.Go}
	began := time.Now()
	options := h.options
	options.Self, options.Records, options.Eraser = h.self(), r, r
	options.Now = placement.Awake(func() time.Duration { return time.Since(began) }, 10*driverPeriod)
	options.OnOperator = func(op *locuspb.Operator) {
		h.log.Debug("operator planned", "range", op.RangeId, "reason", op.Reason)
	}
	options.OnRefused = func(op *locuspb.Operator, reason error) {
		h.log.Info("operator refused; it is tried again later", "range", op.RangeId, "wanted", op.Reason, "why", reason)
	}
	options.OnAwaited = func() {
		select {
		case h.awaited <- struct{}{}:
		default:
		}
	}
	options.OnNotice = func(n placement.Notice) { logNotice(h.log, n) }
	options.OnLost = func(err error) {
		h.log.Info("placement driver has lost its term", "term", number, "error", err)
		h.mu.Lock()
		t.lost = true
		h.mu.Unlock()
	}
	driver, err := placement.NewDriver(options)
	if err != nil {
		// Invariant: Options.Validate and the identity on disk guarantee all that a driver asks for.
		panic("server: options of the placement driver: " + err.Error())
	}
	t.driver = driver
	return t
}

func (t *term) end() {
	t.driver.Stop()
	t.cancel()
}

// close stops the driver for good, and waits for its work under way.
func (h *driverHost) close() {
	h.mu.Lock()
	t := h.mu.term
	h.mu.term, h.mu.closed = nil, true
	h.mu.Unlock()
	if t != nil {
		t.end()
	}
	h.wg.Wait()
}

// driver returns the driver that runs here, or *api.NotDriverError with the address of the node that probably runs
// it.
func (h *driverHost) driver() (*placement.Driver, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.term == nil {
		return nil, &api.NotDriverError{Address: h.hint()}
	}
	return h.mu.term.driver, nil
}

// heartbeat answers a node's report: the driver adds the cluster map and operators, the catalog adds the functions.
func (h *driverHost) heartbeat(ctx context.Context, req *locuspb.HeartbeatRequest) (*locuspb.HeartbeatResponse, error) {
	d, err := h.driver()
	if err != nil {
		return nil, err
	}
	resp, err := d.Heartbeat(req)
	if err != nil {
		return nil, err
	}
	condition, err := d.TermCondition()
	if err != nil {
		return nil, err
	}
	// After the driver's part. Invariant: an answer with a version of the map has the functions as they were when the
	// map got that version, or newer ones (placement.Driver.AwaitMap).
	if resp.Functions, err = h.catalog.list(ctx, condition); err != nil {
		return nil, err
	}
	if resp.FunctionsUnconfirmed, err = h.unconfirmed(ctx, condition, d.MaxConfirmationAge(), req.FunctionsUsed); err != nil {
		return nil, err
	}
	if soon := driverPeriod.Milliseconds(); resp.FunctionsUnconfirmed && req.FunctionsUsed && (resp.NextMs == 0 || resp.NextMs > soon) {
		resp.NextMs = soon // calls on that node wait for the confirmation
	}
	return resp, nil
}

// unconfirmed returns false if this node is known to have run the driver at some moment in the last maxAge. It starts a
// check only if the reporting node uses functions. If the check takes too long, it returns true instead of an error,
// because the reporting node needs the rest of the answer too.
func (h *driverHost) unconfirmed(ctx context.Context, condition *locuspb.Condition, maxAge time.Duration, used bool) (bool, error) {
	since := h.catalog.monotonic() - maxAge
	if !used {
		return !h.catalog.confirmedSince(condition, since), nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTermTimeout)
	defer cancel()
	err := h.confirm(ctx, condition, since)
	var other *api.NotDriverError
	if errors.As(err, &other) {
		return false, err
	}
	return err != nil, nil
}

// confirm returns nil if the term was current at some moment after since. If it was not, the driver is deposed.
func (h *driverHost) confirm(ctx context.Context, condition *locuspb.Condition, since time.Duration) error {
	err := h.catalog.confirm(ctx, condition, since)
	var other *api.NotDriverError
	if !errors.As(err, &other) {
		return err
	}
	if d, derr := h.driver(); derr == nil {
		if now, derr := d.TermCondition(); derr == nil && bytes.Equal(now.Value, condition.Value) {
			d.Depose()
		}
	}
	return err
}

// confirmDriver returns nil if d was the cluster's driver at some moment after the call began.
func (h *driverHost) confirmDriver(ctx context.Context, d *placement.Driver) error {
	condition, err := d.TermCondition()
	if err != nil {
		return err
	}
	return h.confirm(ctx, condition, h.catalog.monotonic())
}

// confirmTermTimeout bounds how long a report waits for the term to be confirmed.
const confirmTermTimeout = 500 * time.Millisecond
