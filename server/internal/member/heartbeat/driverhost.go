package heartbeat

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// DriverPeriod is how often the node checks whether it should run the placement driver, and lets the driver plan.
const DriverPeriod = 100 * time.Millisecond

// DriverHost runs the placement driver while this node is the leaseholder of the system range. Each term of that
// range gets a new driver, because what the previous one knew may be out of date.
type DriverHost struct {
	Store   rangeStore
	KV      *kvclient.Client
	Catalog *functions.Catalog
	Options placement.Options // without Records, Eraser and Self
	Self    func() *locuspb.NodeInfo
	// Announce gossips the term in which the driver runs here; 0: it does not.
	Announce func(term ids.Term)
	Finder   *Finder
	// KnownRanges returns the descriptors of a span that this node has, and AskForRanges gets those that other nodes have.
	KnownRanges    func(keys.Span) []*topology.Descriptor
	AskForRanges   func(ctx context.Context, spans []keys.Span)
	askedForRanges time.Time // used by Run only
	// OnHeartbeat is called with each heartbeat that the driver has accepted, and may add to the response. It may be nil.
	OnHeartbeat func(term *locuspb.Condition, req *locuspb.HeartbeatRequest, resp *locuspb.HeartbeatResponse)
	// Awaited is signaled when a caller starts waiting for the heartbeats of all nodes.
	Awaited chan struct{}
	Log     *slog.Logger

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
	Driver *placement.Driver
	cancel context.CancelFunc
	lost   bool // the driver has lost its term
}

// Run starts and stops drivers until ctx ends, and lets them plan. The parameter also is a function that run calls in
// each period, so that an idle node needs one ticker less.
func (h *DriverHost) Run(ctx context.Context, also func()) {
	ticker := time.NewTicker(DriverPeriod)
	defer ticker.Stop()
	for {
		h.reconcile()
		if d, err := h.Driver(); err == nil {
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
func (h *DriverHost) reconcile() {
	info, ok := h.Store.Range(ids.SystemRange)
	leads := ok && info.Leaseholder
	h.mu.Lock()
	t := h.mu.term
	switch {
	case t != nil && (!leads || t.number != info.Term || t.lost):
		h.mu.term = nil
		h.mu.Unlock()
		t.End()
		h.Log.Info("placement driver stopped here", "term", t.number)
		h.Announce(0)
		return // the next call starts the driver of the new term
	case t == nil && leads && !h.mu.closed:
		t = h.Open(info.Term)
		h.mu.term = t
	default:
		t = nil
	}
	h.mu.Unlock()
	if t != nil {
		h.logStart(t.number)
		t.Driver.Remember(h.KnownRanges(keys.Span{}))
		t.Driver.Start()
		h.Announce(t.number)
	}
}

// Open creates the driver of a term.
func (h *DriverHost) Open(number ids.Term) *term {
	ctx, cancel := context.WithCancel(context.Background())
	t := &term{number: number, cancel: cancel}
	r := &records{ctx: ctx, system: h.KV, spawn: h.wg.Go}
	began := time.Now()
	options := h.Options
	options.Self = h.Self()
	options.Records = r
	options.Eraser = r
	options.Now = placement.Awake(func() time.Duration { return time.Since(began) }, 10*DriverPeriod)
	options.OnOperator = func(op *locuspb.Operator) {
		h.Log.Debug("operator planned", "range", op.RangeId, "reason", op.Reason)
	}
	options.OnRefused = func(op *locuspb.Operator, reason error) {
		h.Log.Info("operator refused; it is tried again later", "range", op.RangeId, "wanted", op.Reason, "why", reason)
	}
	options.OnAwaited = h.AskForHeartbeats
	options.OnNotice = func(n placement.Notice) { logNotice(h.Log, n) }
	options.OnLost = func(err error) {
		h.Log.Info("placement driver has lost its term", "term", number, "error", err)
		h.mu.Lock()
		t.lost = true
		h.mu.Unlock()
	}
	driver, err := placement.NewDriver(options)
	if err != nil {
		// Invariant: Options.Validate and the identity on disk guarantee all that a driver asks for.
		panic("server: options of the placement driver: " + err.Error())
	}
	t.Driver = driver
	return t
}

// AskForHeartbeats signals Awaited. It does not block.
func (h *DriverHost) AskForHeartbeats() {
	mailbox.Signal(h.Awaited)
}

func (t *term) End() {
	t.Driver.Stop()
	t.cancel()
}

// close stops the driver permanently, and waits for its in-flight work.
func (h *DriverHost) close() {
	h.mu.Lock()
	t := h.mu.term
	h.mu.term, h.mu.closed = nil, true
	h.mu.Unlock()
	if t != nil {
		t.End()
	}
	h.wg.Wait()
}

// Driver returns the driver that runs here, or *api.NotDriverError with the address of the node that probably runs
// it.
func (h *DriverHost) Driver() (*placement.Driver, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.term == nil {
		return nil, &api.NotDriverError{Address: h.Finder.hint()}
	}
	return h.mu.term.Driver, nil
}

// Holds returns the cluster's holds, if the driver runs here.
func (h *DriverHost) Holds() ([]*locuspb.Hold, error) {
	d, err := h.Driver()
	if err != nil {
		return nil, err
	}
	return d.Holds()
}

// Usage returns the use of the limits that the driver enforces, if the driver runs here.
func (h *DriverHost) Usage() []share.Usage {
	if d, err := h.Driver(); err == nil {
		return d.Usage()
	}
	return nil
}

// Heartbeat answers a node's report: the driver adds the cluster map and operators, the catalog adds the functions.
func (h *DriverHost) Heartbeat(ctx context.Context, req *locuspb.HeartbeatRequest) (*locuspb.HeartbeatResponse, error) {
	d, err := h.Driver()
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
	if h.OnHeartbeat != nil && !resp.Left {
		h.OnHeartbeat(condition, req, resp)
	}
	// After the driver's part. Invariant: an answer with a version of the map has the functions as they were when the
	// map got that version, or newer ones (placement.Driver.AwaitMap).
	if resp.Functions, resp.FunctionsTag, err = h.Catalog.Changed(ctx, condition, req.FunctionsTag); err != nil {
		return nil, err
	}
	if resp.FunctionsUnconfirmed, err = h.unconfirmed(ctx, condition, d.MaxConfirmationAge(), req.FunctionsUsed); err != nil {
		return nil, err
	}
	if soon := DriverPeriod.Milliseconds(); resp.FunctionsUnconfirmed && req.FunctionsUsed && (resp.NextMs == 0 || resp.NextMs > soon) {
		resp.NextMs = soon // calls on that node wait for the confirmation
	}
	return resp, nil
}

// unconfirmed returns false if this node is known to have run the driver at some moment in the last maxAge. It starts a
// check only if the reporting node uses functions. If the check takes too long, it returns true instead of an error,
// because the reporting node needs the rest of the answer too.
func (h *DriverHost) unconfirmed(ctx context.Context, condition *locuspb.Condition, maxAge time.Duration, used bool) (bool, error) {
	since := h.Catalog.Monotonic() - maxAge
	if !used {
		return !h.Catalog.ConfirmedSince(condition, since), nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTermTimeout)
	defer cancel()
	err := h.Confirm(ctx, condition, since)
	if errors.As(err, new(*api.NotDriverError)) {
		return false, err
	}
	return err != nil, nil
}

// Confirm returns nil if the term was current at some moment after since. If it was not, the driver is deposed.
func (h *DriverHost) Confirm(ctx context.Context, condition *locuspb.Condition, since time.Duration) error {
	err := h.Catalog.Confirm(ctx, condition, since)
	var other *api.NotDriverError
	if !errors.As(err, &other) {
		return err
	}
	if d, derr := h.Driver(); derr == nil {
		if now, derr := d.TermCondition(); derr == nil && bytes.Equal(now.Value, condition.Value) {
			d.Depose()
		}
	}
	return err
}

// ConfirmDriver returns nil if d was the cluster's driver at some moment after the call began.
func (h *DriverHost) ConfirmDriver(ctx context.Context, d *placement.Driver) error {
	condition, err := d.TermCondition()
	if err != nil {
		return err
	}
	return h.Confirm(ctx, condition, h.Catalog.Monotonic())
}

// confirmTermTimeout bounds how long a report waits for the term to be confirmed.
const confirmTermTimeout = 500 * time.Millisecond

// askRangesEvery is the interval between requests for other nodes' descriptors. They continue while any range has no
// leader, which may be days.
const askRangesEvery = 10 * time.Second

// askedSpans bounds the spans for which each node is asked then.
const askedSpans = 16

// findRanges gives the driver the descriptors of the other nodes, if no leader has reported some ranges.
func (h *DriverHost) findRanges(ctx context.Context, d *placement.Driver) {
	if now := time.Now(); now.Sub(h.askedForRanges) >= askRangesEvery && d.HasLeaderlessRanges() {
		h.askedForRanges = now
		h.wg.Go(func() {
			holes := d.Holes(askedSpans)
			h.AskForRanges(ctx, holes)
			for _, span := range holes {
				d.Remember(h.KnownRanges(span))
			}
		})
	}
}
