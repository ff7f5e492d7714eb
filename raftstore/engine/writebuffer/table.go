package writebuffer

import (
	"bytes"
	"hash/maphash"
	"math/bits"
	"sync/atomic"
	"unsafe"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// table holds the versions of consecutive batches. It has one writer, and any number of readers, which take no lock:
// the writer fills in a node or a version before it stores its number atomically, and nothing is moved or removed.
//
// Each key is in a skip list, for iterators, and in a hash table. The hash table serves gets, and the keys that every
// Raft entry writes again. All links are indexes, where 0 means none, so the garbage collector has nothing to scan.
type table struct {
	after ids.Seq // all versions in the table are above it, and all in older tables are not

	data     []byte // keys from the front, so that a search touches little memory, and values from the back
	nodes    []node // nodes[0] is the head of the skip list
	versions []version
	slots    []atomic.Uint32 // nodes by the hash of their keys, with linear probing; at most half full
	seed     maphash.Seed

	// Only the writer accesses these fields.

	keysEnd, valuesStart  uint32
	lastNode, lastVersion uint32
}

// levels is the height of the skip list. Each level has a quarter of the nodes of the one below.
const levels = 8

// extent is a part of table.data.
type extent struct{ start, end uint32 }

// node is a key.
type node struct {
	key    extent
	newest atomic.Uint32
	next   [levels]atomic.Uint32
}

// version is an element of the list of a key's versions, newest first. The jump links make a search logarithmic
// (Myers, "An applicative random-access stack", 1983).
type version struct {
	seq         ids.Seq
	value       extent
	older, jump uint32
	depth       uint32 // length of the list from here
	deleted     bool
}

// capacity is the size of a table.
type capacity struct {
	bytes int // of keys and values
	ops   int
}

// capacityFor divides a table's memory. A full table is within the limits of one batch.
func capacityFor(memory int64, limits engine.Limits) capacity {
	const (
		indexBytes  = int64(unsafe.Sizeof(node{}) + unsafe.Sizeof(version{}) + 2*unsafe.Sizeof(atomic.Uint32{}))
		recordBytes = 172 // the average at which both parts fill at the same time
	)
	memory = min(memory, limits.MaxBatchBytes)
	ops := min(memory/(indexBytes+recordBytes), limits.MaxBatchOps)
	return capacity{bytes: int(memory - ops*indexBytes), ops: int(ops)}
}

func (c capacity) holds(b *engine.Batch) bool {
	return len(b.Ops) <= c.ops && b.Bytes() <= int64(c.bytes)
}

func newTable(c capacity, after ids.Seq) *table {
	return &table{
		after: after, data: make([]byte, c.bytes), valuesStart: uint32(c.bytes),
		nodes: make([]node, c.ops+1), versions: make([]version, c.ops+1),
		slots: make([]atomic.Uint32, 2*c.ops), seed: maphash.MakeSeed(),
	}
}

// room returns what is left of the table's capacity. Only the writer may call it.
func (t *table) room() capacity {
	return capacity{bytes: int(t.valuesStart - t.keysEnd), ops: len(t.versions) - 1 - int(t.lastVersion)}
}

// add copies a batch into the table. REQUIRES: its room holds the batch.
func (t *table) add(b *engine.Batch) {
	for i := range b.Ops {
		op := &b.Ops[i]
		hash := maphash.Bytes(t.seed, op.Key)
		n, slot := t.probe(op.Key, hash)
		if n != 0 {
			t.valuesStart -= uint32(len(op.Key)) // not stored again, but it counts against the limits of a flush
			t.addVersion(n, op, b.Seq)
			continue
		}
		t.lastNode++
		n = t.lastNode
		start := t.keysEnd
		t.keysEnd += uint32(copy(t.data[start:], op.Key))
		t.nodes[n].key = extent{start, t.keysEnd}
		t.addVersion(n, op, b.Seq)
		t.link(n, min(levels, 1+bits.TrailingZeros64(hash)/2))
		slot.Store(n)
	}
}

func (t *table) addVersion(n uint32, op *engine.Op, seq ids.Seq) {
	older := t.nodes[n].newest.Load()
	if t.versions[older].seq == seq { // the batch repeats the key; as in Badger, the last write wins
		older = t.versions[older].older
	}
	parent := &t.versions[older]
	v := version{seq: seq, older: older, jump: older, depth: parent.depth + 1, deleted: op.Delete}
	if far := &t.versions[parent.jump]; parent.depth-far.depth == far.depth-t.versions[far.jump].depth {
		v.jump = far.jump
	}
	if !op.Delete {
		v.value = extent{t.valuesStart - uint32(len(op.Value)), t.valuesStart}
		t.valuesStart = v.value.start
		copy(t.data[t.valuesStart:], op.Value)
	}
	t.lastVersion++
	t.versions[t.lastVersion] = v
	t.nodes[n].newest.Store(t.lastVersion)
}

// link inserts a node into the skip list, from the bottom up, so that a reader can always descend from it.
func (t *table) link(n uint32, height int) {
	before, _ := t.search(t.key(n))
	for level := range height {
		link := &t.nodes[before[level]].next[level]
		t.nodes[n].next[level].Store(link.Load())
		link.Store(n)
	}
}

// find returns the node of a key, or 0.
func (t *table) find(key []byte) uint32 {
	n, _ := t.probe(key, maphash.Bytes(t.seed, key))
	return n
}

// probe returns the node of a key, or 0 and the slot for it.
func (t *table) probe(key []byte, hash uint64) (uint32, *atomic.Uint32) {
	size := uint64(len(t.slots))
	for i, _ := bits.Mul64(hash, size); ; {
		if n := t.slots[i].Load(); n == 0 || bytes.Equal(t.key(n), key) {
			return n, &t.slots[i]
		}
		i++
		if i == size {
			i = 0
		}
	}
}

// search returns the last node below key on each level, and the first node at or above it.
func (t *table) search(key []byte) (before [levels]uint32, from uint32) {
	at := uint32(0)
	for level := levels - 1; level >= 0; level-- {
		next := t.nodes[at].next[level].Load()
		for next != from && bytes.Compare(t.key(next), key) < 0 {
			at, next = next, t.nodes[next].next[level].Load()
		}
		before[level], from = at, next
	}
	return before, from
}

// from returns the first node at or above key.
func (t *table) from(key []byte) uint32 {
	_, n := t.search(key)
	return n
}

// endOfKeys is above every key that an engine accepts.
var endOfKeys = bytes.Repeat([]byte{0xff}, engine.MaxKeyLen+1)

// below returns the last node below bound; nil is the end of all keys.
func (t *table) below(bound []byte) uint32 {
	if bound == nil {
		bound = endOfKeys
	}
	before, _ := t.search(bound)
	return before[0]
}

func (t *table) next(n uint32) uint32  { return t.nodes[n].next[0].Load() }
func (t *table) key(n uint32) []byte   { return t.bytes(t.nodes[n].key) }
func (t *table) bytes(e extent) []byte { return t.data[e.start:e.end:e.end] }

// visible returns a node's newest version at or below seq, and the lowest sequence above seq. Either may be 0.
func (t *table) visible(n uint32, seq ids.Seq) (v uint32, later ids.Seq) {
	for v = t.nodes[n].newest.Load(); t.versions[v].seq > seq; {
		at := &t.versions[v]
		later, v = at.seq, at.older
		if t.versions[at.jump].seq > seq {
			v = at.jump
		}
	}
	return v, later
}

// record returns a version of a node. Its key and value are the table's memory.
func (t *table) record(n, v uint32) engine.Record {
	at := &t.versions[v]
	r := engine.Record{Key: t.key(n), Version: at.seq, Deleted: at.deleted}
	if !at.deleted {
		r.Value = t.bytes(at.value)
	}
	return r
}

// all yields all versions in the order of their keys, and those of a key newest first.
func (t *table) all(yield func(engine.Record) bool) {
	for n := t.next(0); n != 0; n = t.next(n) {
		for v := t.nodes[n].newest.Load(); v != 0; v = t.versions[v].older {
			if !yield(t.record(n, v)) {
				return
			}
		}
	}
}
