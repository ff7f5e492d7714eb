package engine

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/raftstore/engine/internal/lsm"
	"github.com/locuskv/locus/raftstore/engine/internal/mismatch"
	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// compactionGuard keeps a compaction from committing over damage, which would drop records and delete the evidence (rule
// E9). Badger trusts the index, skips a block with a damaged trailer, and goes on using a block long after it has
// compared the checksum. So the guard verifies the inputs, through the page cache that the compaction reads, after the
// compaction's last read. It also verifies them at its first table, because Badger panics on some damage.
//
// Badger has two compactors. Each divides its compaction into parts, which run on goroutines of their own.
type compactionGuard struct {
	damage *damageState
	tree   atomic.Pointer[lsm.Tree] // nil until Badger is open

	mu struct {
		sync.Mutex
		verifier tablefile.Verifier
		verified map[uint64]bool           // inputs of running compactions
		parts    map[string]compactionPart // by goroutine, from a part's first table to its end
		foreign  map[int][]uint64          // by compactor: tables that can't be its inputs
	}
}

type compactionPart struct {
	compactor int
	inputs    map[uint64]bool // may include those of the other compactor
}

func newCompactionGuard(damage *damageState) *compactionGuard {
	g := &compactionGuard{damage: damage}
	g.mu.parts, g.mu.foreign = map[string]compactionPart{}, map[int][]uint64{}
	return g
}

// onTable is called by a part before each of its tables.
func (g *compactionGuard) onTable(compactor int) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.check(); err != nil {
		return err
	}
	id := mismatch.GoroutineID()
	if _, known := g.mu.parts[id]; !known {
		inputs := maps.Clone(g.mu.verified)
		for _, table := range g.mu.foreign[compactor] {
			delete(inputs, table)
		}
		g.mu.parts[id] = compactionPart{compactor, inputs}
	}
	return nil
}

// onTablesBegun is called by a part after its last read. It verifies the inputs again, unless another part of the same
// compaction will do that later.
func (g *compactionGuard) onTablesBegun() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	id := mismatch.GoroutineID()
	part, known := g.mu.parts[id]
	delete(g.mu.parts, id)
	sibling := func(p compactionPart) bool { return p.compactor == part.compactor }
	switch tree := g.tree.Load(); {
	case tree != nil && tree.EndPart(): // a part that has waited for its turn runs next
	case !known: // it has found no record, perhaps because of damage
		clear(g.mu.verified)
	case !slices.ContainsFunc(slices.Collect(maps.Values(g.mu.parts)), sibling):
		maps.DeleteFunc(g.mu.verified, func(table uint64, _ bool) bool { return part.inputs[table] })
	}
	return g.check()
}

// onCompacted keeps a series of short compactions from verifying the inputs of a long one over and over. If the other
// compactor has running parts, it will consume its inputs, so no later compaction has them.
func (g *compactionGuard) onCompacted(compactor int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if tree := g.tree.Load(); tree != nil && len(g.mu.parts) > 0 {
		g.mu.foreign[compactor] = tree.InputIDs()
	}
}

// hold stops the engine and never returns if there is an error, because Badger has no way to abort a compaction.
func (g *compactionGuard) hold(err error) {
	if err != nil {
		if g.damage.err() == nil { // damage has stopped the engine already
			g.damage.log.fail(&BackgroundError{Err: fmt.Errorf("prepare the commit of a compaction: %w", err)})
		}
		select {}
	}
}

// check fails if the calling part has met a wrong checksum, or an input that is not yet verified is damaged.
// REQUIRES: g.mu.
func (g *compactionGuard) check() error {
	var watch mismatch.Watch // the goroutine was started for this compaction
	if watch.Met() {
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
		if !g.mu.verified[id] && (tree == nil || tree.Has(id)) { // the other compaction may have committed meanwhile
			if err := verifyTables(&g.mu.verifier, g.damage.dir, id); err != nil {
				return err
			}
		}
		verified[id] = true
	}
	g.mu.verified = verified
	return nil
}
