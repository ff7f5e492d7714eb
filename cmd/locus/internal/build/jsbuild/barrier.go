package jsbuild

// The adapter restores the heap from a saved copy between calls. Copying all of it evicts the processor's caches and,
// with a library such as zod, takes several times as long as a call. In an app, each store instruction is therefore
// followed by a write barrier, which marks the card (a block of 512 bytes) that was written. The adapter then copies
// only the marked cards.

// These constants must equal those of adapter/memory.c.
const (
	cardTable = 592 << 10 // the address of a table with one byte for each card; 0 marks the card
	cardShift = 9         // turns an address into the index of its card
	cardSlack = 64        // a mark also covers this many bytes after the card
)

// Opcodes and value types of WebAssembly.
const (
	opLocalSet      = 0x21
	opLocalTee      = 0x22
	opFirstStore    = 0x36
	opStoreByte     = 0x3a
	opI32Add        = 0x6a
	opI32ShiftRight = 0x76

	typeI32 = 0x7f
	typeI64 = 0x7e
	typeF32 = 0x7d
	typeF64 = 0x7c
)

// barrierLocals declares the locals that a barrier needs, as pairs of a count and a type: one local for the address,
// and one of each type for the stored value.
var barrierLocals = []byte{2, typeI32, 1, typeI64, 1, typeF32, 1, typeF64}

// valueLocal says which of the barrier's locals holds the value of each store instruction, from opFirstStore on.
var valueLocal = [...]uint32{1, 2, 3, 4, 1, 1, 2, 2, 2}

// addBarriers makes all functions mark the cards that they write. own has the indexes of the adapter's functions. Three
// of those update the card table themselves, and get no barriers.
func (m *module) addBarriers(own map[string]uint32) {
	bulk := map[byte]uint32{bulkCopy: own["memory_copy"], bulkFill: own["memory_fill"]}
	for i := range m.functions {
		index := uint32(len(m.imports) + i)
		if index != bulk[bulkCopy] && index != bulk[bulkFill] && index != own["restore_cards"] {
			m.functions[i].body = m.withBarriers(m.functions[i], bulk)
		}
	}
}

// withBarriers returns the new body of a function that relocate has accepted. Each store gets a barrier, and each bulk
// instruction that is in bulk becomes a call of the adapter's function for it.
func (m *module) withBarriers(f function, bulk map[byte]uint32) []byte {
	// Copy the declarations of the locals, and add those of the barrier. The parameters count as the first locals.
	r := newReader(f.body)
	locals := newReader(m.types[f.signature][1:]).number()
	groups := r.number()
	body := appendNumber(nil, groups+uint32(len(barrierLocals)/2))
	for range groups {
		n := r.number()
		body = append(appendNumber(body, n), r.Byte())
		locals += n
	}
	body = append(body, barrierLocals...)

	for r.Len() > 0 {
		at := r.Offset()
		op := r.Byte()
		r.operands(op)
		instruction := f.body[at:r.Offset()]
		switch {
		case op >= opFirstStore && op <= opLastAccess:
			body = appendStore(body, instruction, locals)
		case op == opBulk && bulk[instruction[1]] != 0:
			body = appendNumber(append(body, opCall), bulk[instruction[1]])
		default:
			body = append(body, instruction...)
		}
	}
	return body
}

// appendStore appends a store and its barrier. address is the index of the first of barrierLocals.
func appendStore(b, store []byte, address uint32) []byte {
	const widest = 8 // the most bytes that one store writes
	value := address + valueLocal[store[0]-opFirstStore]

	// Save the address in a local, which requires taking the value off the stack and putting it back. Then store.
	b = appendNumber(append(b, opLocalSet), value)
	b = appendNumber(append(b, opLocalTee), address)
	b = appendNumber(append(b, opLocalGet), value)
	b = append(b, store...)

	// Mark the card: cardTable[address>>cardShift] = 0. The store's offset is added only if the slack does not cover
	// it.
	b = appendNumber(append(b, opLocalGet), address)
	if offset := newReader(store[2:]).number(); offset+widest > cardSlack {
		b = append(appendConstant(b, offset), opI32Add)
	}
	return appendNumber(append(b, opI32Const, cardShift, opI32ShiftRight, opI32Const, 0, opStoreByte, 0), cardTable)
}
