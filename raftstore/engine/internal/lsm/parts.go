package lsm

import (
	"bytes"
	"encoding/binary"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/raftstore/engine/internal/mismatch"
)

// parts tracks the goroutines among which Badger divides each compaction, to bound their memory under compression. Each
// of these goroutines, Badger's subcompactions, is called a part.
//
// Badger ends a table when its compressed size reaches a target, and until then holds twice its uncompressed size in
// memory. Snappy shrinks data up to 21 times, so the five parts of a compaction run one at a time. zstd can shrink data
// without limit, so Snappy takes its place while a compaction has much input that is dense: highly compressible.
type parts struct {
	sync.Mutex
	running map[string]*compaction // by goroutine ID, including the parts that wait for their turn
	reads   map[uint64]tableRead   // the last read of each table
}

// compaction is the state that the parts of one compaction share.
type compaction struct {
	first   uint64        // the table that each of its parts reads first, which identifies the compaction
	turn    machine.Mutex // held by the part that runs
	sampled bool          // its first part has set dense
	dense   bool          // it has too much dense input for zstd
}

// tableRead is a read of one block of a table.
type tableRead struct {
	block int
	input *table.Table // nil unless the reader is a compaction
}

const (
	denseRatio  = 20 // a block is dense if zstd shrinks it by more than this factor
	denseTables = 8  // how much dense input a compaction may have with zstd, in tables
)

// WatchReads makes the parts of each compaction take turns, and verifies each block just before one of them reads it,
// because Badger allocates whatever length a compressed block states. onDamage must not return.
//
// Badger looks in its block cache before each read, on the reading goroutine. So the hook for all this is installed as
// the cache's hash function.
//
//go:norace
func (t *Tree) WatchReads(onDamage func(table uint64, err error)) {
	hook := func(key []byte) (uint64, uint64) {
		id := uint64(binary.BigEndian.Uint32(key))
		block := int(binary.BigEndian.Uint32(key[4:]))
		if tb := t.beforeRead(id, block); tb != nil {
			if err := t.mapped(tb).VerifyBlock(block); err != nil {
				onDamage(id, err)
			}
		}
		return binary.BigEndian.Uint64(key), 0
	}

	if cache := reflect.ValueOf(t.cache).Elem(); cache.IsValid() {
		// The cache loads this flag before each lookup, so the atomic store publishes the state that the hook uses.
		field[atomic.Bool](cache, "isClosed").Store(false)
		*field[func([]byte) (uint64, uint64)](cache, "keyToHash") = hook
	}
}

// beforeRead is called before a block of a table is read. If the caller is a part of a compaction, it waits for that
// part's turn and returns the table. Otherwise it returns nil.
func (t *Tree) beforeRead(id uint64, block int) *table.Table {
	t.parts.Lock()
	read, ok := t.parts.reads[id]
	t.parts.Unlock()

	// Only a stack trace tells who the reader is, and it costs more than reading a block. So a read that continues the
	// previous one is attributed to the same reader.
	if !ok || block != read.block+1 {
		read.input = nil
		if bytes.Contains(debug.Stack(), []byte(").subcompact(")) {
			t.beginPart(id)
			read.input = t.inputTables()[id]
		}
	}

	t.parts.Lock()
	defer t.parts.Unlock()
	t.parts.reads[id] = tableRead{block, read.input}
	return read.input
}

// beginPart waits for the calling part's turn, unless it has it already. first is the table that the part is about to
// read.
func (t *Tree) beginPart(first uint64) {
	p := &t.parts
	part := mismatch.GoroutineID()
	p.Lock()
	defer p.Unlock()
	if p.running[part] != nil {
		return
	}

	// Join the compaction whose other parts began with the same table, if there is one.
	c := &compaction{first: first}
	for _, other := range p.running {
		if other.first == first {
			c = other
		}
	}
	p.running[part] = c

	// The wait and the sampling take long, so they run without the lock. Only the first part samples the input.
	p.Unlock()
	c.turn.Lock()
	dense := c.dense
	if !c.sampled && t.Codec() == options.ZSTD {
		dense = t.hasDenseInputs()
	}
	p.Lock()

	c.sampled = true
	c.dense = dense
	t.applyCodecLocked()
}

// hasDenseInputs reports whether the inputs of compactions have more dense data than denseTables allows. It counts
// those of all running compactions, because Badger does not say which inputs belong to the caller.
func (t *Tree) hasDenseInputs() bool {
	inputs := []*table.Table{}
	t.eachOf(t.inputs(), func(tb *table.Table) {
		tb.IncrRef()
		inputs = append(inputs, tb)
	})
	defer release(inputs)

	dense := int64(0)
	for _, tb := range inputs {
		dense += t.mapped(tb).DenseBytes(denseRatio)
	}
	return dense > denseTables*t.options.BaseTableSize
}

// EndPart is called by a part after its last read. It reports whether another part of the compaction has yet to run.
func (t *Tree) EndPart() (more bool) {
	p := &t.parts
	part := mismatch.GoroutineID()
	p.Lock()
	defer p.Unlock()
	c := p.running[part]
	if c != nil {
		delete(p.running, part)
		clear(p.reads)
		t.applyCodecLocked()
		c.turn.Unlock()
	}
	return slices.Contains(slices.Collect(maps.Values(p.running)), c)
}
