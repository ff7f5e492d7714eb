package engine

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/locuskv/locus/raftstore/engine/internal/lsm"
)

// Pressured is an engine that must stop its writers if its background work falls too far behind.
type Pressured interface {
	// Pressure is 0 while the engine keeps up, and reaches 1 shortly before Apply would block. It does not wait.
	Pressure() float64
}

// Compaction debt is the data that waits in level 0, and in the next level beyond that level's target size. Its unit is
// Tuning.Level0Tables memtables, so a compaction of level 0 begins at a debt of 1.
const (
	unpacedDebt = 2.25 // compactions run at full speed, and pressure begins
	maxDebt     = 4    // full pressure
	stallDebt   = 5    // Badger stops all writes
)

// CompactionStats describes the LSM tree, as of at most a second ago.
type CompactionStats struct {
	Tables, Level0Tables int
	// Debt is the work that waits for compactions. They begin at 1, and writers are slowed from 2.25.
	Debt       float64
	Codec      int   // in effect for new tables: 0 for none, 1 for Snappy, 2 for zstd
	SavedBytes int64 // by compression
}

// pacer spreads compactions over time, so that they leave disk and CPU time to requests. It also looks after the tree
// once a second.
type pacer struct {
	tree     *lsm.Tree
	tuning   Tuning
	memTable int64
	stats    atomic.Pointer[CompactionStats]
	flushed  atomic.Int64 // the estimated size of a memtable as a table
	saved    atomic.Int64 // by compression

	stopped chan struct{}
	stop    func() // ends all pacing, and all use of the tables; it may be called again

	next time.Time // when the next table may be written; guarded by tableWatcher.turn
}

func startPacer(db *badger.DB, tuning Tuning) (*pacer, error) {
	tree, err := lsm.Attach(db)
	if err != nil {
		return nil, err
	}
	p := &pacer{tree: tree, tuning: tuning, memTable: db.Opts().MemTableSize, stopped: make(chan struct{})}
	p.refresh()
	var running sync.WaitGroup
	running.Go(func() {
		for p.sleep(time.Second) {
			p.refresh()
		}
	})
	p.stop = sync.OnceFunc(func() {
		close(p.stopped)
		running.Wait()
		tree.Detach()
	})
	return p, nil
}

// sleep returns false if the pacer is stopped first.
func (p *pacer) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-p.stopped:
		return false
	}
}

// refresh visits every table, so it must not run for each table that is written.
func (p *pacer) refresh() {
	p.tree.PreventMerges()
	p.tree.Advise(time.Now())
	// The work of a compaction depends on its uncompressed bytes, so the base level shrinks as much as the data does.
	stored, plain := p.tree.Sizes()
	p.flushed.Store(int64(float64(p.memTable) * (float64(stored+1) / float64(plain+1))))
	p.saved.Store(plain - stored)
	p.tree.SetBaseLevelSize(int64(p.tuning.BaseMemTables) * p.flushed.Load())
	p.updateStats()
}

func (p *pacer) updateStats() {
	s := compactionStats(p.tree.Levels(), p.tuning.Level0Tables, p.flushed.Load())
	s.Codec, s.SavedBytes = int(p.tree.Codec()), p.saved.Load()
	p.stats.Store(&s)
}

// compactionStats computes the debt. Deeper levels count through the base level, which Badger does not compact while
// they are further above their targets. The base level alone never causes much pressure: its target may have just shrunk.
func compactionStats(levels []badger.LevelInfo, trigger int, memTable int64) CompactionStats {
	s := CompactionStats{Level0Tables: levels[0].NumTables}
	s.Debt = float64(s.Level0Tables) / float64(trigger)
	for _, l := range levels {
		s.Tables += l.NumTables
		if l.IsBaseLevel && l.Size > l.TargetSize {
			s.Debt += min(unpacedDebt, float64(l.Size-l.TargetSize)/float64(int64(trigger)*memTable))
		}
	}
	return s
}

// await delays a compaction that is about to write a table. REQUIRES: tableWatcher.turn.
func (p *pacer) await(bytes int64) {
	p.updateStats()
	p.tree.TrimBuffers(tablesInFlight, 2*p.tuning.TableBytes)
	p.sleep(time.Until(p.next))
	p.next = time.Now().Add(tablePause(bytes, p.tuning.CompactionRate, p.stats.Load().Debt))
}

// tablePause is the least time from the beginning of one table to that of the next. The rate doubles with each half unit
// of debt.
func tablePause(bytes, rate int64, debt float64) time.Duration {
	if rate == 0 || debt >= unpacedDebt {
		return 0
	}
	return time.Duration(float64(time.Second) * float64(bytes) / float64(rate) / math.Exp2(2*max(0, debt-1)))
}

// CompactionStats returns the state of the LSM tree. It does not wait.
func (b *Badger) CompactionStats() CompactionStats { return *b.tables.pacer.stats.Load() }

// Pressure implements Pressured.
func (b *Badger) Pressure() float64 {
	return min(1, max(0, (b.CompactionStats().Debt-unpacedDebt)/(maxDebt-unpacedDebt)))
}

// readAheadBytes is how much an iterator reads before it counts as a scan, and then between two requests for read-ahead.
const readAheadBytes = 128 << 10
