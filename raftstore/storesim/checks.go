package storesim

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/replicacheck"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

// Every node runs the checker of production. There must be no false alarm, nor even the beginning of one: any two digests
// of a range as of one timestamp are equal, unless one is from a store that has lost keys (lostkeys.go).

const (
	checkPeriod = 40 * time.Second
	// askTimeout is longer than a replica waits for a timestamp.
	askTimeout = 12 * time.Second
	// rareTicks: during the quiet hours only one in so many ticks reaches a checker.
	rareTicks = 48
)

// checks is what the checkers of a run have seen.
type checks struct {
	// digests has the first digest of each state.
	digests map[checkedState]storeDigest
	rarely  bool
	// loss is the loss of keys that is being played; nil: all stores have their data.
	loss *loss
}

// stretch lengthens the interval of a poll during the quiet hours, in which data changes about once a minute.
func (c *checks) stretch(d time.Duration) time.Duration {
	if c.rarely {
		return 20 * d
	}
	return d
}

type checkedState struct {
	id, bounds, ts uint64
}

type storeDigest struct {
	store ids.StoreID
	sum   uint64
}

// checkHost connects the checker of one process to its store and to the network.
type checkHost struct {
	n    *Node
	proc *sim.Process
}

// startChecker runs a checker for as long as the node's process lives.
func (n *Node) startChecker() {
	c, proc := n.c, n.proc
	n.started = uint64(c.W.Now()) + 1
	n.checker = replicacheck.New(replicacheck.Options{Store: n.ID, Host: checkHost{n, proc}, Now: n.clock.Monotonic, Period: checkPeriod, Logger: c.logger})
	ticks := 0
	var tick func()
	tick = func() {
		pause := 5 * time.Second
		ticks++
		if !c.checks.rarely || ticks%rareTicks == 0 {
			pause = n.checker.Tick(c.nodeInfos())
		}
		proc.After(pause, "checker", tick)
	}
	proc.After(tickInterval, "checker", tick)
}

// nodeInfos describes the nodes as the driver would. It calls none of them down, so checks meet stores that are.
func (c *Cluster) nodeInfos() []*locuspb.NodeInfo {
	infos := make([]*locuspb.NodeInfo, len(c.Nodes))
	for i, n := range c.Nodes {
		infos[i] = &locuspb.NodeInfo{StoreId: uint64(n.ID), State: "up", Started: n.started}
		if n.Up() && c.checks.loss != nil {
			infos[i].Checks = &locuspb.Checks{Damaged: n.Store.Damaged()}
		}
	}
	return infos
}

func (h checkHost) Ranges(ids.RangeID) ([]replicacheck.Range, ids.RangeID) {
	var out []replicacheck.Range
	for _, i := range h.n.Store.Ranges() {
		out = append(out, replicacheck.Range{Descriptor: i.Descriptor, Leaseholder: i.Leaseholder})
	}
	return out, 0
}

func (h checkHost) ClosedTimestamp(id ids.RangeID, above hlc.Timestamp, done func(*topology.Descriptor, hlc.Timestamp, error)) {
	h.n.Store.ClosedTimestamp(id, above, done)
}

// Ask carries request and response like any message, so they may be lost, late or duplicated.
func (h checkHost) Ask(to ids.StoreID, req *locuspb.DigestRangeRequest, done func(*locuspb.DigestRangeResponse, error)) {
	c := h.n.c
	from := h.n.ID
	answered := false
	answer := func(resp *locuspb.DigestRangeResponse, err error) {
		if !answered && !h.proc.Ended() {
			answered = true
			done(resp, err)
		}
	}
	h.proc.After(askTimeout, "digest timeout", func() { answer(nil, errors.New("no answer")) })
	c.carry(from, to, "digest request", func(n *Node) {
		told := n.checker
		n.Store.DigestRange(req, func(resp *locuspb.DigestRangeResponse, err error) {
			if err == nil {
				c.sawDigest(n, req, resp)
				if to != from {
					told.Told(req)
				}
			}
			c.carry(to, from, "digest response", func(*Node) { answer(resp, err) })
		})
	})
}

func (h checkHost) Save(report *replicacheck.Report) (string, error) {
	c := h.n.c
	if c.checks.loss == nil {
		c.violate(fmt.Errorf("false alarm: store %s reports %s for range %s", h.n.ID, report.Result, report.Range))
	} else if err := c.checks.loss.checkReport(report); err != nil {
		c.violate(err)
	}
	return "", nil
}

// sawDigest checks the response of a store.
func (c *Cluster) sawDigest(n *Node, req *locuspb.DigestRangeRequest, resp *locuspb.DigestRangeResponse) {
	l := c.checks.loss
	victim := l != nil && l.victim == n
	switch {
	case resp.Damaged && !victim:
		c.violate(fmt.Errorf("false alarm: the replica of range %d on store %s is marked as damaged", req.RangeId, n.ID))
	case req.Kind == locuspb.DigestRangeRequest_VERDICT && resp.Damaged:
		l.marked = n.proc
	case req.Kind == locuspb.DigestRangeRequest_VERDICT && req.Result == locuspb.CheckResult_CHECK_RESULT_EQUAL:
		c.Stats.EqualReplicas++
	}
	if victim || req.Kind != locuspb.DigestRangeRequest_SUM && req.Kind != locuspb.DigestRangeRequest_PARTS {
		return
	}
	state := checkedState{req.RangeId, req.BoundsEpoch, req.Timestamp}
	switch first, ok := c.checks.digests[state]; {
	case !ok:
		c.checks.digests[state] = storeDigest{n.ID, resp.Sum}
	case first.sum != resp.Sum:
		c.violate(fmt.Errorf("false alarm: the digests of range %d as of %s differ on stores %s and %s", req.RangeId, hlc.Timestamp(req.Timestamp), first.store, n.ID))
	}
}
