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

// parts tracks the goroutines among which Badger divides each compaction, to bound their memory under compression.
//
// Badger ends a table at a compressed size, but holds twice its uncompressed size until then, and Snappy shrinks data up to
// 21 times. So the five parts of a compaction run one at a time. zstd has no such limit, so Snappy takes its place while a
// compaction has much dense input.
type parts struct {
	sync.Mutex
	running map[string]*compaction // by goroutine, including the parts that wait
	reads   map[uint64]tableRead   // by table: the last read
}

type compaction struct {
	first          uint64        // the input that each of its parts reads first
	turn           machine.Mutex // held by the part that runs
	sampled, dense bool
}

type tableRead struct {
	block int
	input *table.Table // nil unless the reader is a compaction
}

const (
	denseRatio  = 20 // a block is dense if zstd shrinks it more than so many times
	denseTables = 8  // how much dense input a compaction may have, in tables
)

// WatchReads makes the parts of each compaction take turns, and verifies each block just before one of them reads it,
// because Badger allocates whatever length a compressed block states. onDamage must not return.
//
// Badger asks its block cache before each read, on the reading goroutine, so the cache's hash function serves as the hook.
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
		field[atomic.Bool](cache, "isClosed").Store(false) // publishes the hook's state, because the cache loads this flag first
		*field[func([]byte) (uint64, uint64)](cache, "keyToHash") = hook
	}
}

// beforeRead returns the table if the caller is a part of a compaction, once that part has its turn. A stack trace costs
// more than a block, so a read that continues the previous one is attributed to the same reader.
func (t *Tree) beforeRead(id uint64, block int) *table.Table {
	t.parts.Lock()
	read, ok := t.parts.reads[id]
	t.parts.Unlock()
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

// beginPart waits for the calling part's turn, unless it has it already.
func (t *Tree) beginPart(first uint64) {
	p := &t.parts
	part := mismatch.GoroutineID()
	c := &compaction{first: first}
	p.Lock()
	defer p.Unlock()
	if p.running[part] != nil {
		return
	}
	for _, other := range p.running {
		if other.first == first {
			c = other
		}
	}
	p.running[part] = c
	p.Unlock()
	c.turn.Lock()
	dense := c.dense || !c.sampled && t.Codec() == options.ZSTD && t.hasDenseInputs()
	p.Lock()
	c.sampled = true
	c.dense = dense
	t.applyCodecLocked()
}

// hasDenseInputs covers all running compactions, because Badger does not say which inputs belong to the caller.
func (t *Tree) hasDenseInputs() bool {
	inputs := []*table.Table{}
	dense := int64(0)
	t.eachOf(t.inputs(), func(tb *table.Table) {
		tb.IncrRef()
		inputs = append(inputs, tb)
	})
	defer release(inputs)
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
