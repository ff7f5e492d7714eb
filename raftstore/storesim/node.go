package storesim

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/replicacheck"
	clusterversion "github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/protocol/witness"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/raftlog"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

const (
	tickInterval = 100 * time.Millisecond
	clusterID    = "11111111-1111-4111-8111-111111111111"
	logDir       = "/log"
	snapshotDir  = "/snapshots"
)

// Node is one store with its disks and its clock.
type Node struct {
	c     *Cluster
	ID    ids.StoreID
	files *vfs.Memory
	eng   *engine.Memory
	clock *sim.Clock
	hlc   *hlc.Clock // the hybrid logical clock of the running store

	proc  *sim.Process
	log   raftlog.Log
	Store *raftstore.Store

	answered []answeredRequest // the latest requests (timelines.go)

	eraser  *raftstore.Eraser
	checker *replicacheck.Checker
	started uint64 // identifies the process, as NodeInfo.started does

	// lost says that its disk is damaged, and that it never returns.
	lost bool
	// jumped says that its wall clock was set wrong and is not corrected.
	jumped bool
	// suspended says that its clocks stand still or have just done so, and that its wall clock is not yet corrected.
	suspended bool
	callers   map[caller]*witness.Stream
	// mayEvaluate is how many batches the store may have evaluated while its clock is wrong. led is how many ranges it
	// led when that began.
	mayEvaluate uint64
	led         int
	// slow is until when steps that use a disk may take long.
	slow time.Duration
	// computed is the simulated duration of function calls, in total.
	computed time.Duration
	disk     diskFaults
	// changes is Store.Changes at the last check (watch.stepped).
	changes uint64
	// fatal is why the store stopped by itself.
	fatal error
	// connections break when the process ends.
	connections []connection
}

// add adds a store with empty disks to the cluster.
func (c *Cluster) add(bootstrap bool) (*Node, error) {
	n := &Node{
		c: c, ID: ids.StoreID(len(c.Nodes) + 1), files: vfs.NewMemory(), eng: engine.NewMemory(engine.Limits{}),
		clock: c.W.NewClock(c.W.Between(-c.Faults.Skew, c.Faults.Skew)),
	}
	if c.Faults.Drift > 0 {
		n.clock.SetRate(c.W.Rand.Int64N(2*c.Faults.Drift+1) - c.Faults.Drift)
	}
	l, err := n.openLog()
	if err != nil {
		return nil, err
	}
	if bootstrap {
		err = raftstore.Bootstrap(n.eng, l, n.ident(), hlc.FromTime(epoch))
	} else {
		err = raftstore.WriteIdent(l, n.ident())
	}
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		return nil, err
	}
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

func (n *Node) ident() raftstore.Ident {
	return raftstore.Ident{ClusterID: clusterID, NodeID: "node-" + strconv.Itoa(int(n.ID)), StoreID: n.ID}
}

func (n *Node) openLog() (raftlog.Log, error) {
	return raftlog.Open(raftlog.Options{FS: n.files, Dir: logDir, SegmentSize: 16 << 10, CacheBytes: 64 << 10})
}

// Start opens the store and runs it. After an error the node is down.
func (n *Node) Start() error {
	n.mayEvaluate, n.led = 0, 0
	proc := n.c.W.NewProcess(n.delays())
	proc.Stepped = func(kind string) { n.c.watch.stepped(n, kind) }
	n.proc = proc
	n.fatal = nil
	n.callers = make(map[caller]*witness.Stream)
	n.disk.snapshot = ""
	store, err := n.open(proc)
	if err != nil {
		proc.End()
		n.lose(nil)
		return fmt.Errorf("store %s: %w", n.ID, err)
	}
	n.Store = store
	n.sendHolds() // as the answer to its first heartbeat would
	n.tick(proc)
	n.startChecker()
	return nil
}

func (n *Node) open(proc *sim.Process) (*raftstore.Store, error) {
	l, err := n.openLog()
	if err != nil {
		return nil, err
	}
	n.log, n.hlc = l, hlc.NewSteadyClock(n.wall, n.clock.Monotonic, 0)
	n.eraser = &raftstore.Eraser{}
	gate := &clusterversion.Gate{}
	gate.Raise(clusterversion.Supported)
	return raftstore.Open(raftstore.Options{
		Ident: n.ident(), Engine: recordingEngine{n.eng, n.c.versions, &n.c.Stats}, Log: l, Files: n.files, SnapshotDir: snapshotDir,
		Clock: n.hlc, Monotonic: n.clock.Monotonic, Machine: uint64(n.ID), TickInterval: tickInterval,
		Reads: n.c.reads, MaxClockDrift: leaseDrift, RowCacheBytes: n.c.rowCache, ScanCacheBytes: n.c.scanCache, CellBytes: n.c.cellBytes, GapRecords: n.c.gapRecords,
		Executor: executor{n, proc}, Transport: &transport{n}, Evaluator: counter{}, Carry: n.post, Windows: windows{n.c}, Logger: n.c.logger,
		AdmitCall: admitCall, RunProcedure: n.runProcedure, Eraser: n.eraser,
		Rand:    rand.New(rand.NewPCG(n.c.W.Rand.Uint64(), 1)),
		OnFatal: func(err error) { n.failed(proc, err) },
		// The bounds are small, so that a short run reaches them.
		RetainedEntries: 20 * uint64(n.ID%2), LogBytes: n.c.logBytes,
		CheckpointTicks: 40, MaxLagBytes: 64 << 10, MaxEntryCommands: 8, Retention: n.c.retention,
		MaxUncommittedBytes: 300, TailBytes: n.c.tailBytes, Gate: gate, PacedReplicas: n.c.pace, ProbedPeers: n.c.probedPeers,
		HasQuota:    func(ids.KeyspaceID) bool { return n.c.quotas },
		ExpiryBytes: []int64{1, 300, 1 << 20}[n.c.W.Rand.IntN(3)],

		OutcomeIndexBytes: 600 << n.ID,
		RidePause:         time.Millisecond << (2 * n.ID), // the tellers meet locks all the time
	})
}

// failed is called when the store stops by itself. Its other workers run on for a moment, as those of a real process do
// until it exits, and what they send then must be correct as well.
func (n *Node) failed(proc *sim.Process, err error) {
	w := n.c.W
	if n.fatal != nil {
		n.c.violate(fmt.Errorf("store %s stopped twice: %w, after %w", n.ID, err, n.fatal))
		return
	}
	n.fatal = err
	n.c.logger.Info("store stops", "store", n.ID, "error", err)
	w.After(w.Between(0, 20*time.Millisecond), "exit", func() {
		if n.proc == proc && n.Up() {
			n.Crash()
			n.c.failed(n, err)
		}
	})
}

// delays draws how slow the parts of a process are. Slow disks and slow applying lengthen the time between two steps in
// which a crash shows whether their order matters.
func (n *Node) delays() func(kind string) time.Duration {
	w := n.c.W
	type kindOf struct {
		kind    string
		longest time.Duration
	}
	var kinds []kindOf // with so few entries a slice is faster than a map
	for _, k := range []struct {
		kind string
		of   [3]time.Duration
	}{
		{"raft", [3]time.Duration{100 * time.Microsecond, time.Millisecond, 8 * time.Millisecond}},
		{"log", [3]time.Duration{100 * time.Microsecond, time.Millisecond, 10 * time.Millisecond}},
		{"apply", [3]time.Duration{100 * time.Microsecond, 100 * time.Microsecond, 10 * time.Millisecond}},
		{"disk", [3]time.Duration{100 * time.Microsecond, 10 * time.Millisecond, 300 * time.Millisecond}},
		{"read", [3]time.Duration{100 * time.Microsecond, 100 * time.Microsecond, 5 * time.Millisecond}},
	} {
		kinds = append(kinds, kindOf{k.kind, k.of[w.Rand.IntN(3)]})
	}
	return func(kind string) time.Duration {
		if n.slow > w.Now() && (kind == "log" || kind == "disk" || kind == "apply") && w.Chance(0.3) {
			return w.Between(50*time.Millisecond, 2*time.Second)
		}
		if w.Chance(0.005) {
			return w.Between(time.Millisecond, 20*time.Millisecond)
		}
		longest := 100 * time.Microsecond
		for i := range kinds {
			if kinds[i].kind == kind {
				longest = max(longest, kinds[i].longest)
				break
			}
		}
		return w.Between(0, longest)
	}
}

func (n *Node) wall() time.Time { return epoch.Add(n.clock.Wall()) }

// tick ticks the store by the node's own clock.
func (n *Node) tick(proc *sim.Process) {
	proc.After(n.clock.Real(tickInterval), "tick", func() {
		if !n.jumped && !n.suspended {
			n.clock.Discipline(n.c.Faults.Skew)
		}
		n.Store.Tick()
		n.tick(proc)
	})
}

// Up says whether the store's process runs or is paused.
func (n *Node) Up() bool { return n.Store != nil && !n.proc.Ended() }

// Crash ends the process and loses what was not synced.
func (n *Node) Crash() {
	n.proc.End()
	n.collect()
	if n.eng.MaxSeq() > n.eng.Durable() {
		n.c.Stats.LostBytes++
	}
	n.c.Stats.Crashes++
	n.lose(n.c.W.Rand)
}

// lose applies the effect of a crash to the disks. If rng is nil, only the process has ended, and the files keep all
// that it wrote.
func (n *Node) lose(rng *rand.Rand) {
	if rng == nil {
		n.files = n.files.Clone()
	} else {
		n.files = n.files.Crash(rng)
		n.eng = n.eng.CrashTorn(rng)
	}
	for _, c := range n.connections {
		c.broken()
	}
	n.Store = nil
	n.log = nil
	n.connections = nil
}

// ledRanges counts the ranges of which the store is the leaseholder.
func (n *Node) ledRanges() int {
	leads := 0
	for _, i := range n.Store.Ranges() {
		if i.Leaseholder {
			leads++
		}
	}
	return leads
}

// checkJump checks that a store has evaluated nothing while its wall clock was an hour wrong (rule C4).
func (n *Node) checkJump() {
	if m := n.Store.Collect(); m.EvaluatedBatches > n.mayEvaluate {
		n.c.violate(fmt.Errorf("C4: store %s evaluated %d batches since its clock jumped, at most %d may have been under way",
			n.ID, m.EvaluatedBatches, n.mayEvaluate))
	}
	if n.led > 0 && n.ledRanges() == 0 {
		n.c.Stats.LeadsGivenUp++
	}
}

// collect adds the counters of the running store to the statistics.
func (n *Node) collect() {
	if n.jumped {
		n.checkJump()
	}
	m := n.Store.Collect()
	s := &n.c.Stats
	s.Elections += m.Elections
	s.Undone += m.UndoneSequences
	s.Snapshots += m.SnapshotsApplied
	s.Checkpoints += m.Checkpoints
	s.LeftBehind += m.FollowersLeftBehind
	s.LeaseTicksKept += m.LeaseTicksKept
	s.ClosedForReaders += m.ClosedForReaders
	s.Splits += m.Splits
	s.MergesBySnapshot += m.MergesBySnapshot
	s.Leftovers += m.LeftoversRemoved
	s.RepeatedAttempts += m.TransactionsRepeated
	s.LockWaits += m.LockWaits
	s.CohortWaits += m.CohortWaits
	s.Rides += m.Rides
	s.Reservations += m.Reservations
	s.ReservationWaits += m.ReservationWaits
	s.LostReservations += m.ReservationsLost
	s.AbandonedLocks += m.LocksAbandoned
	s.LeaseReads += m.LeaseReads
	s.CachedScans += uint64(m.ScanCache.Hits)
	s.EndedBlocks += uint64(m.ScanCache.Ended)
	s.Remembered += uint64(m.ScanCache.Remembered)
	s.PassedGaps += uint64(m.Gaps.Passed)
	s.DividedGaps += uint64(m.Gaps.Divided)
}
