package engine

import (
	"bytes"
	"cmp"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/locuskv/locus/raftstore/engine/internal/lsm"
	"github.com/locuskv/locus/raftstore/engine/internal/mismatch"
	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// readGuard keeps a read from succeeding over a bad block. The reader calls check after Badger has moved and before it
// hands out the result, on the same goroutine.
//
// Rule E9: No operation succeeds after a block checksum fails.
// A read checks for a checksum mismatch after each move of the iterator and before it returns a record. A compaction
// also verifies its inputs before it commits. The first corruption is recorded and stops the node.
//
// Without it: a scan skips the rest of a table or returns outdated versions, and a compaction makes the loss permanent.
//
// Tests: TestNoReadSucceedsOverAFlippedBit, TestNoCompactionCommitsOverAFlippedBit, TestDamageStopsOnlyItsOwnEngine in
// raftstore/engine; TestADamagedTableStopsItsNode in server.
type readGuard struct {
	engine *Badger
	watch  mismatch.Watch
}

// guardRead begins a read. It fails if the engine is damaged.
func (b *Badger) guardRead() (readGuard, error) {
	g := readGuard{engine: b, watch: mismatch.NewWatch()} // first, so that damage that is reported later alerts it
	return g, b.damage.err()
}

// check returns an error if this read has met a bad block, or the engine is damaged. near is the key from which Badger
// has moved, and panicked is the result of recover, or nil. Without damage it costs one atomic load.
func (g *readGuard) check(near []byte, panicked any) error {
	if panicked == nil && g.watch.Quiet() {
		return nil
	}
	return g.investigate(near, panicked)
}

// finish is check for use with defer. It replaces *err.
func (g *readGuard) finish(near *[]byte, err *error) {
	if damage := g.check(*near, recover()); damage != nil {
		*err = damage
	}
}

func (g *readGuard) investigate(near []byte, panicked any) error {
	b := g.engine
	switch {
	case g.watch.Met():
		return b.damage.locate("a read met a block that does not match its checksum", tablesNear(b.db, near))
	case panicked == nil:
		return b.damage.err()
	case bytes.Contains(debug.Stack(), []byte("badger/v4/table.")):
		// Badger uses the lengths at the end of a block before it compares the checksum.
		return b.damage.locate(fmt.Sprintf("a read could not decode a block (%.200v)", panicked), tablesNear(b.db, near))
	}
	panic(panicked)
}

// maxSuspects bounds the search for a bad block to seconds. It covers level 0 and several tables of each other level.
const maxSuspects = 64

// tablesNear returns the tables that a read at a key is most likely to have touched, in that order: those at the key
// in each level, then their neighbours.
func tablesNear(db *badger.DB, key []byte) []uint64 {
	levels := make(map[int][]badger.TableInfo)
	for _, t := range db.Tables() {
		levels[t.Level] = append(levels[t.Level], t)
	}
	var near []uint64
	distance := make(map[uint64]int)
	for level, tables := range levels {
		slices.SortFunc(tables, func(a, b badger.TableInfo) int { return y.CompareKeys(a.Right, b.Right) })
		at, _ := slices.BinarySearchFunc(tables, key, func(t badger.TableInfo, key []byte) int { return bytes.Compare(y.ParseKey(t.Right), key) })
		for i, t := range tables {
			near = append(near, t.ID)
			if level > 0 { // the tables of level 0 overlap
				distance[t.ID] = max(i-at, at-i)
			}
		}
	}
	slices.SortFunc(near, func(a, b uint64) int { return cmp.Compare(distance[a], distance[b]) })
	return near[:min(len(near), maxSuspects)]
}

// compactionGuard keeps a compaction from committing over a bad block, which would drop the rest of that table and
// delete the evidence. Badger skips a block with a damaged trailer without comparing its checksum. So the guard does not
// only watch for mismatches: it also verifies each input once, through the page cache that the compaction reads.
type compactionGuard struct {
	damage *damageState
	tree   atomic.Pointer[lsm.Tree] // nil until Badger is open

	mu struct {
		sync.Mutex
		verifier tablefile.Verifier
		verified map[uint64]bool // inputs of running compactions
	}
}

// hold is called by a goroutine that merges the inputs of a compaction. Unless they are intact, it stops the engine and
// never returns: Badger has no way to abort a compaction.
func (g *compactionGuard) hold() {
	if err := g.check(); err != nil {
		g.damage.log.fail(&BackgroundError{Err: fmt.Errorf("verify the inputs of a compaction: %w", err)})
		select {}
	}
}

func (g *compactionGuard) check() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	var watch mismatch.Watch // the goroutine was started for this compaction
	if !watch.Quiet() && watch.Met() {
		var suspects []uint64
		if tree := g.tree.Load(); tree != nil {
			suspects = tree.InputIDs()
		}
		return g.damage.locate("a compaction met a block that does not match its checksum", suspects)
	}
	return g.damage.report(g.verifyInputs())
}

// verifyInputs verifies the inputs of all running compactions, because Badger does not say which belong to the caller.
// While Badger is still opening they are unknown, and the open may be waiting for the compaction. Until it returns,
// every table counts as an input.
func (g *compactionGuard) verifyInputs() (err error) {
	var inputs []uint64
	tree := g.tree.Load()
	if tree != nil {
		inputs = tree.InputIDs()
	} else if inputs, err = liveTables(g.damage.dir); err != nil {
		return err
	}
	verified := make(map[uint64]bool, len(inputs))
	for _, id := range inputs {
		if tree != g.tree.Load() {
			return g.verifyInputs()
		}
		if !g.mu.verified[id] {
			if err := verifyTables(&g.mu.verifier, g.damage.dir, id); err != nil {
				return err
			}
		}
		verified[id] = true
	}
	g.mu.verified = verified
	return nil
}
