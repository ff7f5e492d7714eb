package raftstore

import (
	"bytes"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// These tests run the cluster of race_test.go with turns, in fake time. One goroutine of each store reads all its Raft
// messages and requests, so a turn that kept this goroutine would cut the store off.

// onTurn reports whether a turn has called the caller.
func onTurn() bool { return bytes.Contains(debug.Stack(), []byte("turn.Turn.Finish")) }

// turnCounter counts calls of note.
type turnCounter struct{ all, inTurns atomic.Int64 }

func (c *turnCounter) note() {
	c.all.Add(1)
	if onTurn() {
		c.inTurns.Add(1)
	}
}

// hookedEngine calls a function before each write, and another before each get.
type hookedEngine struct {
	engine.Engine
	beforeApply, beforeGet func()
}

func (e hookedEngine) Apply(batches []engine.Batch) error {
	e.beforeApply()
	return e.Engine.Apply(batches)
}

func (e hookedEngine) Get(key []byte, seq ids.Seq) ([]byte, ids.Seq, bool, error) {
	e.beforeGet()
	return e.Engine.Get(key, seq)
}

// hookedFunctions calls a function before each of racingFunctions.
type hookedFunctions func()

func (before hookedFunctions) Evaluate(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
	before()
	return racingFunctions{}.Evaluate(call, tx)
}

// turnKeys are in three ranges, which the stores 1, 2 and 3 lead.
var turnKeys = []string{"a", "h", "p"}

// newTurnCluster starts a cluster with an election timeout of 100 ms and without a row cache. REQUIRES: fake time.
func newTurnCluster(t *testing.T, change func(*Options)) *racing {
	start := time.Now().Add(-time.Hour)
	r := newRacing(t, turn.New, change, func(o *Options) {
		o.Monotonic = func() time.Duration { return time.Since(start) }
		o.RowCacheBytes = -1
	})
	t.Cleanup(r.close)
	r.replicate(key("a"))
	for i, k := range turnKeys[1:] {
		r.await("a split", func() bool {
			return r.operator(key(k), func(_ RangeInfo, op *locuspb.Operator) bool {
				op.Step = &locuspb.Operator_Split{Split: &locuspb.SplitAt{Key: key(k), NewRangeId: uint64(100 + i)}}
				return true
			})
		})
	}
	for i, k := range turnKeys {
		r.await("a transfer", func() bool {
			r.operator(key(k), func(_ RangeInfo, op *locuspb.Operator) bool {
				op.Step = &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: uint64(i + 1)}}
				return true
			})
			s, _, _ := r.lead(key(k))
			return s == r.stores[i]
		})
		r.must(k, put(k, "first"))
	}
	time.Sleep(50 * time.Millisecond)
	synctest.Wait()
	return r
}

// must executes a request, which must succeed, and reports whether it has.
func (r *racing) must(k string, req *locuspb.Request) bool {
	_, err := r.do(key(k), req)
	return assert.NoError(r.t, err, "key %s", k)
}

// terms returns the term of each replica.
func (r *racing) terms() (terms []ids.Term) {
	for _, s := range r.stores {
		for _, k := range turnKeys {
			info, _ := s.Lookup(key(k))
			terms = append(terms, info.Term)
		}
	}
	return terms
}

// trap stops the first goroutine that passes it while it is armed, until it is released.
type trap struct {
	armed, caught, inTurn atomic.Bool
	released              chan struct{}
}

func (p *trap) pass() {
	if p.armed.Swap(false) {
		p.inTurn.Store(onTurn())
		p.caught.Store(true)
		<-p.released
	}
}

// The first store stalls for ten election timeouts, which is too short for it to give up its leases (rule E11).
func TestAStallDelaysNoHeartbeat(t *testing.T) {
	increment := func() *locuspb.Request {
		return newTestSession(1, hlc.FromTime(time.Now())).with(1, call("add", "a", ""))
	}
	for name, c := range map[string]struct {
		hook    func(o *Options, stall func())
		request func() *locuspb.Request
		inTurn  bool
		served  []string // the keys that can be read and written meanwhile
	}{
		"apply": {
			hook:    func(o *Options, stall func()) { o.Engine = hookedEngine{o.Engine, stall, func() {}} },
			request: func() *locuspb.Request { return put("a", "stalled") },
			inTurn:  true, served: turnKeys[1:],
		},
		"read": {
			hook:    func(o *Options, stall func()) { o.Engine = hookedEngine{o.Engine, func() {}, stall} },
			request: func() *locuspb.Request { return get("a") },
			inTurn:  true, served: turnKeys,
		},
		"function": {
			hook:    func(o *Options, stall func()) { o.Evaluator = hookedFunctions(stall) },
			request: increment,
			served:  turnKeys[1:],
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stall := &trap{released: make(chan struct{})}
				r := newTurnCluster(t, func(o *Options) {
					if o.StoreID == 1 {
						c.hook(o, stall.pass)
					}
				})
				terms := r.terms()
				var stalled sync.WaitGroup
				defer stalled.Wait()
				defer close(stall.released)

				// A step goes to a worker if another one happens to be running, so it may take several attempts.
				for attempt := 1; ; attempt++ {
					stall.armed.Store(true)
					stalled.Go(func() { r.must("a", c.request()) })
					require.True(t, r.await("the stall", stall.caught.Load))
					if stall.inTurn.Load() || !c.inTurn || attempt == 100 {
						break
					}
					stall.caught.Store(false)
					stall.released <- struct{}{}
					stalled.Wait()
					time.Sleep(time.Millisecond)
				}
				require.Equal(t, c.inTurn, stall.inTurn.Load(), "the stall is in a turn")

				for range 50 {
					for _, k := range c.served {
						began := time.Now()
						require.True(t, r.must(k, get(k)) && r.must(k, put(k, "meanwhile")))
						require.Less(t, time.Since(began), 20*time.Millisecond, "key %s", k)
					}
					time.Sleep(16 * time.Millisecond)
					synctest.Wait()
					for i, inbox := range r.inbox {
						require.Empty(t, inbox, "unread messages of store %d", i+1)
					}
					for _, k := range c.served { // a range that is not read lets its lease end
						s, info, ok := r.lead(key(k))
						require.True(t, ok && info.LeaseUntil > s.opts.Monotonic(), "the lease of key %s", k)
					}
				}
				require.Equal(t, terms, r.terms())
			})
		})
	}
}

// A step of a job does not come from the queue of commands. It usually becomes due outside of turns, but an applied
// entry may make room for it in one.
func TestAJobStepLeavesItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTurnCluster(t, func(*Options) {})
		s, info, _ := r.lead(key("a"))
		q := s.replica(info.Descriptor.ID).seq
		var queued, evaluated turnCounter
		act := func(*batch) (*locuspb.Response, error) {
			evaluated.note()
			return &locuspb.Response{}, nil
		}
		for range 20 {
			r.inbox[0] <- func(*Store) {
				q.queue.Post(queued.note)
				q.submitStep(&command{share: 1, done: func(*locuspb.Response) {}, act: act})
			}
			time.Sleep(11 * time.Millisecond)
		}
		synctest.Wait()
		require.NotZero(t, queued.inTurns.Load())
		require.EqualValues(t, 20, evaluated.all.Load())
		require.Zero(t, evaluated.inTurns.Load())
	})
}
