package jsbuild

// Copying the saved heap evicts the processor's caches and, with a library such as zod, takes several times as long as a
// call. So in an app, a write barrier follows each store, and the adapter copies only the cards that a call has marked.

// These constants are those of adapter/memory.c.
const (
	cardTable = 592 << 10
	cardShift = 9
	cardSlack = 64
)

const (
	opLocalSet, opLocalTee    = 0x21, 0x22
	opFirstStore, opStoreByte = 0x36, 0x3a
	opI32Add, opI32ShiftRight = 0x6a, 0x76
	typeI32                   = 0x7f
	typeI64                   = 0x7e
	typeF32                   = 0x7d
	typeF64                   = 0x7c
)

// barrierLocals declares the locals that a barrier needs: the address, and a value of each type.
var barrierLocals = []byte{2, typeI32, 1, typeI64, 1, typeF32, 1, typeF64}

// valueLocal has the position in barrierLocals of the value of each kind of store, from opFirstStore on.
var valueLocal = [...]uint32{1, 2, 3, 4, 1, 1, 2, 2, 2}

// addBarriers makes all functions mark what they write. own has the adapter's functions, three of which do that themselves.
func (m *module) addBarriers(own map[string]uint32) {
	bulk := map[byte]uint32{bulkCopy: own["memory_copy"], bulkFill: own["memory_fill"]}
	for i := range m.functions {
		if index := uint32(len(m.imports) + i); index != bulk[bulkCopy] && index != bulk[bulkFill] && index != own["restore_cards"] {
			m.functions[i].body = m.withBarriers(m.functions[i], bulk)
		}
	}
}

// withBarriers returns the new body of a function that relocate has accepted.
func (m *module) withBarriers(f function, bulk map[byte]uint32) []byte {
	// parameters are locals too
	r := newReader(f.body)
	locals := newReader(m.types[f.signature][1:]).number()
	groups := r.number()
	body := appendNumber(nil, groups+uint32(len(barrierLocals)/2))
	for range groups {
		n := r.number()
		body = append(appendNumber(body, n), r.Byte())
		locals = locals + n
	}
	body = append(body, barrierLocals...)
	for r.Len() > 0 {
		at := r.Offset()
		op := r.Byte()
		r.operands(op)
		switch instruction := f.body[at:r.Offset()]; {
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
	const widest = 8
	value := address + valueLocal[store[0]-opFirstStore]
	b = appendNumber(append(b, opLocalSet), value)
	b = appendNumber(append(b, opLocalTee), address)
	b = appendNumber(append(b, opLocalGet), value)
	b = appendNumber(append(append(b, store...), opLocalGet), address)
	if offset := newReader(store[2:]).number(); offset+widest > cardSlack {
		b = append(appendConstant(b, offset), opI32Add)
	}
	return appendNumber(append(b, opI32Const, cardShift, opI32ShiftRight, opI32Const, 0, opStoreByte, 0), cardTable)
}
