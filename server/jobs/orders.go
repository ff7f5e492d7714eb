package jobs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// retryPause is the pause before an order is repeated, and between two probes of a node.
	retryPause = 200 * time.Millisecond
	// longestPause bounds the pause before an order that keeps failing is repeated.
	longestPause = 5 * time.Second
)

// answer is the outcome of an order on one node.
type answer struct {
	from   ids.StoreID
	report *locuspb.JobReport
	err    error
}

// order sends an order to all nodes, and waits for their answers, or until one of them or a change of the record or of the
// nodes makes another action necessary. An order to work is repeated until then, for each node at its own pace. order
// returns false if there should be a pause before the next action. It ends after limit, unless that is 0.
func (s *shell) order(life context.Context, o *locuspb.JobOrder, limit time.Duration) bool {
	ctx, cancel := context.WithCancel(life)
	defer cancel()
	if limit > 0 {
		defer time.AfterFunc(limit, cancel).Stop()
	}
	otherNodes := s.nodes.changed() // before the list, so that no change is missed
	nodes, repeated := s.cluster.Nodes(), o.Kind == locuspb.JobOrder_WORK
	answers := make(chan answer)
	for _, n := range nodes {
		s.wg.Go(func() { s.send(life, ctx, n, o, answers) })
	}
	answered := 0
	for waiting := len(nodes); waiting > 0 || repeated; {
		select {
		case a := <-answers:
			waiting--
			if a.err == nil {
				answered++
			}
			if s.tell(o, a) || repeated && s.c.renewalDue(s.cluster.Now()) {
				return true
			}
		case rec := <-s.changed:
			before := s.c.job.Revision
			s.take(rec)
			if s.c.job.Revision != before {
				return true
			}
		case <-otherNodes:
			return true
		case <-ctx.Done():
			return false
		}
	}
	s.c.Answered(o)
	return o.Kind == locuspb.JobOrder_STOP && answered == len(nodes)
}

// tell passes an answer to the coordinator. The result is that of Coordinator.Reported.
func (s *shell) tell(o *locuspb.JobOrder, a answer) bool {
	if a.err == nil {
		return s.c.Reported(o, a.from, a.report)
	}
	s.log.Debug("a node is not running its part of a job", "job", s.id, "store", a.from, "order", o.Kind, "error", a.err)
	return s.c.Unreached(o, a.from)
}

// send sends an order to one node. It repeats an order to work until ctx ends.
func (h *Host) send(life, ctx context.Context, to ids.StoreID, o *locuspb.JobOrder, answers chan<- answer) {
	for backoff := (retry.Backoff{First: retryPause, Longest: longestPause}); ; {
		began := time.Now()
		report, err := h.cluster.Order(ctx, to, o)
		select {
		case answers <- answer{to, report, err}:
		case <-ctx.Done():
			return
		}
		if err == nil || time.Since(began) > longestPause {
			backoff.Reset()
		}
		if o.Kind != locuspb.JobOrder_WORK || backoff.Wait(ctx) != nil {
			return
		}
		if err != nil {
			select {
			case <-h.reachable(life, to):
			case <-ctx.Done():
				return
			}
		}
	}
}

// nodeWatch is what all coordinators of a host know of the nodes.
type nodeWatch struct {
	mu     sync.Mutex
	list   []ids.StoreID
	other  chan struct{}                 // closed when list changes
	probes map[ids.StoreID]chan struct{} // each is closed when its node answers
}

func (w *nodeWatch) changed() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.other
}

// CheckNodes makes the coordinators send their orders again if a node has joined or left since the last call.
func (h *Host) CheckNodes() {
	w, list := &h.nodes, h.cluster.Nodes()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(list, w.list) {
		close(w.other)
		w.list, w.other = list, make(chan struct{})
	}
}

// reachable returns a channel that is closed when a node answers a probe or has left the cluster. All coordinators share
// the probes, so a node that is down costs the same for any number of jobs.
func (h *Host) reachable(life context.Context, node ids.StoreID) <-chan struct{} {
	w := &h.nodes
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.probes[node] == nil {
		w.probes[node] = make(chan struct{})
		h.wg.Go(func() {
			for slices.Contains(h.cluster.Nodes(), node) && !h.probe(life, node) && retry.Sleep(life, retryPause) == nil {
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			close(w.probes[node])
			delete(w.probes, node)
		})
	}
	return w.probes[node]
}

// probe reports whether a node answers. It sends an order without a kind, which every release refuses at once.
func (h *Host) probe(ctx context.Context, node ids.StoreID) bool {
	_, err := h.cluster.Order(ctx, node, &locuspb.JobOrder{})
	return err == nil || api.CodeOf(err) == api.CodeInvalidArgument
}
