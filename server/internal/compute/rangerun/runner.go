package rangerun

import (
	"cmp"
	"context"
	"errors"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// Store is the part of *raftstore.Store that a Runner reads from.
type Store interface {
	OpenView(id ids.RangeID, boundsEpoch uint64, span keys.Span, ts hlc.Timestamp, done func(raftstore.View, error))
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
	RememberedBytes(span keys.Span, name string) uint64
}

// Runner executes range and map functions on ranges that this node leads or has a replica of.
type Runner struct {
	store     Store
	clock     *hlc.Clock
	functions *functions.Manager
	loads     *load.Tracker
	layout    kvclient.LayoutFunc
	// Slots bound how many goroutines run functions at a time, because everything else on the node needs CPU too. A
	// request waits for one slot, and borrows others that are free.
	Slots chan struct{}
	runs  parallel.Quota[runKey]
	// unsuitable functions make results that can't be cached.
	unsuitable unsuitable
	poller     poller

	fromColumns, decoded atomic.Uint64

	mu struct {
		sync.Mutex
		closed bool
	}
	active sync.WaitGroup // requests under way, which may have a snapshot open
}

// begin returns false if the node is stopping. Otherwise the caller must call active.Done.
func (r *Runner) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.mu.closed {
		r.active.Add(1)
	}
	return !r.mu.closed
}

// Close refuses new requests and waits for those under way, so that the engine is not closed while a snapshot is open.
// REQUIRES: their contexts have ended. A native function that ignores its context is waited for.
func (r *Runner) Close() {
	r.mu.Lock()
	r.mu.closed = true
	r.mu.Unlock()
	r.active.Wait()
	r.poller.close()
}

func New(s Store, clock *hlc.Clock, f *functions.Manager, l *load.Tracker, layout kvclient.LayoutFunc) *Runner {
	return &Runner{store: s, clock: clock, functions: f, loads: l, layout: layout, Slots: make(chan struct{}, max(2, runtime.GOMAXPROCS(0)))}
}

// Working returns the number of occupied slots.
func (r *Runner) Working() int { return len(r.Slots) }

// Run executes one request; an error is part of the response.
func (r *Runner) Run(ctx context.Context, req *locuspb.RunRangeRequest) *locuspb.RunRangeResponse {
	var wasted uint64 // by a part that has failed
	resp, err := r.try(fuel.With(ctx, func(n uint64) { wasted += n }), req)
	if err != nil {
		resp = &locuspb.RunRangeResponse{Error: api.ToProto(err), Fuel: wasted}
	}
	resp.Clock = uint64(r.clock.Hint())
	return resp
}

func (r *Runner) try(ctx context.Context, req *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error) {
	if !r.begin() {
		return nil, &api.RetryError{Reason: "the node is stopping"}
	}
	defer r.active.Done()
	// The timestamp may come from the clocks of other leaseholders. This clock must be past it to serve it.
	if err := r.clock.Update(hlc.Timestamp(max(req.Clock, req.Timestamp))); err != nil {
		return nil, err
	}
	span := api.SpanFromProto(req.Span)
	timeline.From(ctx).Enter(timeline.Load)
	l, f, err := r.prepare(ctx, req, span)
	if err != nil {
		return nil, err
	}
	defer f.Release()
	if req.Timestamp != 0 { // otherwise the run has only this request
		leave, err := r.takeTurn(ctx, req)
		if err != nil {
			return nil, err
		}
		defer leave()
	}
	// Waiting for a slot does not count against the request's timeout. It ends with ctx, which ends when the gateway
	// gives up.
	timeline.From(ctx).Enter(timeline.Queue)
	select {
	case r.Slots <- struct{}{}:
		defer func() { <-r.Slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, kvclient.TimeoutOf(req.TimeoutMs))
	defer cancel()
	timeline.From(ctx).Enter(timeline.ReadIndex)
	snapshot, err := openSnapshot(ctx, r.store, req, hlc.Timestamp(req.Timestamp))
	if err != nil {
		return nil, err
	}
	w := &work{
		runner: r, snapshot: snapshot, span: span, layout: l,
		req: req, name: resultName(f, req), maxBytes: req.WorkBytes,
	}
	if w.serial = r.unsuitable.has(w.name) || len(req.Argument) > maxArgument; w.serial {
		w.name = ""
	}
	defer func() { w.snapshot.Close() }()
	if req.Timestamp != 0 {
		return r.part(ctx, f, w)
	}
	// The snapshot was opened after a check that this is the leaseholder, so now is above every write acknowledged
	// before the run began.
	now := r.clock.Now()
	if !r.tooLargeForNewest(w) {
		w.newest = true
		w.minExpiry = now
		w.maxBytes = min(req.WorkBytes, newestBytes)
		if !r.clock.Anchored() {
			w.minExpiry = math.MaxUint64 // the time is unknown, so any record with an expiry may have expired
		}
		resp, err := r.part(ctx, f, w)
		switch {
		case err != nil && !errors.Is(err, errExpired):
			return nil, err
		case err == nil && resp.Resume == nil:
			return resp, nil
		case err != nil && !r.clock.Anchored():
			return nil, &api.RetryError{Reason: "the store has just started and does not know the time"}
		}
	}
	w.snapshot.Close()
	timeline.From(ctx).Enter(timeline.ReadIndex)
	again, err := openSnapshot(ctx, r.store, req, now)
	if err != nil {
		return nil, err
	}
	w.snapshot = again
	w.newest = false
	w.minExpiry = 0
	w.maxBytes = req.WorkBytes
	return r.part(ctx, f, w)
}

// runKey identifies the requests of a run, as far as a leaseholder can tell.
type runKey struct {
	function  string
	timestamp uint64
}

// takeTurn waits until a request may queue for a slot. A gateway may send many requests of a run at once. They all wait
// for their ranges at the same time, which can take an entry in each log. Then no more of them queue than there are
// slots, so that they delay other runs by one part at most.
func (r *Runner) takeTurn(ctx context.Context, req *locuspb.RunRangeRequest) (leave func(), _ error) {
	timeline.From(ctx).Enter(timeline.ReadIndex)
	limited, cancel := context.WithTimeout(ctx, kvclient.TimeoutOf(req.TimeoutMs))
	defer cancel()
	snapshot, err := openSnapshot(limited, r.store, req, hlc.Timestamp(req.Timestamp))
	if err != nil {
		return nil, err
	}
	snapshot.Close()
	timeline.From(ctx).Enter(timeline.Queue)
	return r.runs.Enter(ctx, runKey{req.Function, req.Timestamp}, cap(r.Slots))
}

// newestBytes bounds the work that is tried on the newest data. To read at a timestamp again later, the range has to
// close it, which takes a write to the log. A run on the newest data avoids this write, provided that it is done in
// one part. If it is not, or if a record has expired by the clock that has not expired by the log (rule C7), the
// result is discarded and the work is repeated at the timestamp at which it began.
const newestBytes = 16 << 20

// newestTime bounds the same work in time if all records come from the scan cache, because then it is likely to be done
// soon. newestEngineTime does if some come from the engine. Discarded work must not take much longer than the write
// would have taken.
const (
	newestTime       = 8 * time.Millisecond
	newestEngineTime = 2 * time.Millisecond
)

// errExpired ends work on the newest data, because a record may have expired.
var errExpired = errors.New("a record has expired according to the clock, but not yet according to the Raft log")

// tooLargeForNewest reports whether the work is on a whole range that has more than newestBytes for which no result is
// cached.
func (r *Runner) tooLargeForNewest(w *work) bool {
	info, ok := r.store.Range(ids.RangeID(w.req.RangeId))
	if !ok || info.Descriptor == nil || !w.span.ContainsSpan(info.Descriptor.Span) {
		return false
	}
	bytes := info.Bytes + info.Records*packed.HeaderLen
	return bytes > newestBytes && bytes > newestBytes+r.store.RememberedBytes(w.span, w.name)
}

// part works until enough was read. Work on the newest data that is discarded counts as used resources, but not as a
// part.
func (r *Runner) part(ctx context.Context, f functions.Function, w *work) (*locuspb.RunRangeResponse, error) {
	w.resp = &locuspb.RunRangeResponse{Version: f.Version, Timestamp: uint64(w.snapshot.Timestamp())}
	w.rememberedBytes = 0
	w.warmedBytes, w.helped = 0, 0
	timeline.From(ctx).Enter(timeline.Function)
	began, log := time.Now(), &host.Log{Context: r.functions.RunContext(ctx, w.req.Owner, false)}
	err := w.fold(log, f.Runnable)
	if w.unsuited {
		r.unsuitable.add(w.name)
	}
	u := &functions.Usage{
		RangeID: ids.RangeID(w.req.RangeId), Part: true, Discarded: w.newest && w.resp.Resume != nil, Err: err, Fuel: w.resp.Fuel, Time: time.Since(began) + w.helped,
		RecordsRead: w.resp.Records - w.resp.Remembered, BytesRead: w.resp.Bytes - w.rememberedBytes,
	}
	if errors.Is(err, errExpired) {
		u.Discarded, u.Err = true, nil
	}
	if !u.Discarded {
		r.functions.Logs.Add(w.req.Function, log, &locuspb.LoggedCall{Version: f.Version, RangeId: w.req.RangeId, Span: w.req.Span}, err)
	}
	r.functions.Account(w.req.Function, f.Version, u)
	r.loads.Spend(u.RangeID, nil, w.lastingLoad(u.Time))
	if err != nil {
		fuel.Charge(ctx, w.resp.Fuel)
		return nil, functions.WithLog(err, log)
	}
	w.resp.Warnings = warning.Merge(w.resp.Warnings, log.Warnings()...)
	return w.resp, nil
}

// lastingLoad returns the part of the time that counts as the range's load. It leaves out the share of the records that
// were read into cached results or new columns, because the next run does not repeat that work. If it counted, the first
// run over much data would make the placement driver move leases away from the caches that it has just filled.
func (w *work) lastingLoad(spent time.Duration) time.Duration {
	return time.Duration(float64(spent) * (1 - float64(w.warmedBytes)/float64(max(1, w.resp.Bytes-w.rememberedBytes))))
}

// work is one request's work on a range.
type work struct {
	runner   *Runner
	snapshot raftstore.View
	span     keys.Span
	layout   keys.Layout
	req      *locuspb.RunRangeRequest
	name     string // under which results are remembered; empty: they are not
	unsuited bool   // the function's results can't be remembered
	serial   bool   // further accumulators are known to cost more than they save
	maxBytes uint64 // bytes of records; 0: all
	resp     *locuspb.RunRangeResponse
	// rememberedBytes is the part of resp.Bytes that did not have to be read.
	rememberedBytes uint64
	// warmedBytes is the part of resp.Bytes that lastingLoad leaves out.
	warmedBytes int
	helped      time.Duration // the time that other goroutines have worked for the request

	until     time.Time     // the work ends then, even if there is more to read
	newest    bool          // the snapshot is of the newest data
	engine    bool          // some records came from the engine, and not from the scan cache
	minExpiry hlc.Timestamp // a record that expires by then ends the work with errExpired; 0: the snapshot decides
}

// fold runs the function over a snapshot of a range. resp reports the resources used, even on failure.
func (w *work) fold(log *host.Log, f udf.Runnable) error {
	if w.req.PageBytes > 0 {
		return w.mapPage(log, f)
	}
	if len(w.req.Keys) > 0 {
		return w.accumulateSelected(log, f)
	}
	return w.accumulate(log, f)
}

// prepare finds the keyspace's layout and the function.
func (r *Runner) prepare(ctx context.Context, req *locuspb.RunRangeRequest, span keys.Span) (keys.Layout, functions.Function, error) {
	if err := CheckSecret(span); err != nil {
		return keys.Layout{}, functions.Function{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, kvclient.TimeoutOf(req.TimeoutMs))
	defer cancel()
	l, err := r.layout(ctx, span.Start)
	if err != nil {
		return keys.Layout{}, functions.Function{}, err
	}
	// All ranges run the version that the gateway has resolved. 0 is the native function, and not the version that is
	// active here.
	f, err := r.functions.ResolvePinned(ctx, req.Function, req.Version, span.Start)
	return l, f, err
}

// workTime bounds the work for one answer, so that progress is reported, other requests get the slot, and a split or
// a change of leader loses little work.
const workTime = 250 * time.Millisecond

// workload returns a function that reports, after each batch, whether enough was read. A request without a limit gets
// its whole span in one answer.
func (w *work) workload() (enough func(read int) bool) {
	if w.maxBytes == 0 && w.req.PageBytes == 0 {
		return func(int) bool { return false }
	}
	w.until = time.Now().Add(workTime)
	if w.newest {
		w.until = time.Now().Add(newestTime)
	}
	total := uint64(0)
	return func(read int) bool {
		total += uint64(read)
		return w.maxBytes > 0 && total >= w.maxBytes || !time.Now().Before(w.until)
	}
}

// resume returns the key at which to continue after a batch; nil at the end of the span. In a hash-partitioned
// keyspace the keys of a batch lack their buckets; Encode computes the bucket again.
func (w *work) resume(b raftstore.Batch) []byte {
	if b.End != nil {
		if w.span.Contains(b.End) {
			return b.End
		}
		return nil
	}
	batch := b.Packed
	if at := append(w.layout.Encode(lastKey(batch)), 0); w.span.Contains(at) {
		return at
	}
	return nil
}

// mapPage maps batches until there is a page of outputs or enough was read, and sets the key at which the next page
// begins.
func (w *work) mapPage(ctx context.Context, f udf.Mapper) error {
	m, err := f.NewMapping(ctx, udf.Codec(w.req.Codec), w.req.Argument)
	if err != nil {
		return err
	}
	defer m.Close()
	size := 0
	limit := int(min(w.req.PageBytes, maxPage))
	enough := w.workload()
	err = w.eachBatch(ctx, w.scanFor(m), func(b raftstore.Batch) (bool, error) {
		outputs, err := mapBatch(ctx, m, b)
		if err != nil {
			logFailed(ctx, b)
			return false, err
		}
		w.resp.Outputs = append(w.resp.Outputs, outputs...)
		for _, o := range outputs {
			size += len(o) + udf.OutputOverhead
		}
		if worked := enough(b.Bytes); size < limit && !worked {
			return true, nil
		}
		w.resp.Resume = w.resume(b)
		return false, nil
	})
	w.resp.Fuel = m.Fuel()
	return err
}

// maxPage bounds the page size that a request may ask for.
const maxPage = 4 << 20

func lastKey(batch []byte) (key []byte) {
	for r := packed.NewReader(batch); r.Next(); {
		key = r.Key()
	}
	return key
}

// openSnapshot opens the request's range at a timestamp. If the snapshot arrives after ctx has ended, it is closed.
func openSnapshot(
	ctx context.Context, s Store, req *locuspb.RunRangeRequest, ts hlc.Timestamp,
) (raftstore.View, error) {
	type opened struct {
		snapshot raftstore.View
		err      error
	}
	ch := make(chan opened, 1)
	var settled atomic.Bool // by the arrival of the snapshot, or by the end of ctx
	s.OpenView(ids.RangeID(req.RangeId), req.BoundsEpoch, api.SpanFromProto(req.Span), ts, func(v raftstore.View, err error) {
		if settled.CompareAndSwap(false, true) {
			ch <- opened{v, err}
		} else if err == nil {
			v.Close()
		}
	})
	select {
	case o := <-ch:
		return o.snapshot, o.err
	case <-ctx.Done():
		if settled.CompareAndSwap(false, true) {
			return nil, ctx.Err()
		}
		o := <-ch
		return o.snapshot, o.err
	}
}

// mayHaveExpired reports whether the given earliest expiry time must abort the work with errExpired.
func (w *work) mayHaveExpired(expires hlc.Timestamp) bool {
	return w.minExpiry != 0 && expires != 0 && expires <= w.minExpiry
}

// admit returns an error if the work must end before a batch. It may be called again for the same records.
func (w *work) admit(ctx context.Context, b raftstore.Batch) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if w.mayHaveExpired(b.Expires) {
		return errExpired
	}
	if w.newest && !b.Cached && !w.engine {
		w.until, w.engine = w.until.Add(newestEngineTime-newestTime), true
	}
	w.runner.yield()
	return nil
}

// eachBatch passes the records of a scan to f, until f returns false, and counts them.
func (w *work) eachBatch(ctx context.Context, scan func(func(raftstore.Batch) bool) error, f func(raftstore.Batch) (more bool, err error)) error {
	var stopped error
	err := scan(func(b raftstore.Batch) (more bool) {
		if stopped = w.admit(ctx, b); stopped != nil {
			return false
		}
		if more, stopped = f(w.ofTable(b)); stopped != nil {
			return false
		}
		var t tally
		t.count(b)
		w.report(t)
		return more
	})
	return cmp.Or(stopped, err)
}
