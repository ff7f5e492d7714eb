package meter

import "slices"

// sections rewrites all sections, and inserts those that the rewriter needs and the module lacks.
func (m *rewriter) sections() error {
	last := 0
	for m.r.Len() > 0 {
		id := m.r.Byte()
		body := newReader(m.r.bytes())
		if m.r.Failed() {
			return m.r.Err()
		}
		if id == sectionCustom {
			continue
		}
		if int(id) >= len(order) || order[id] <= last {
			return refuse("it has a section with id %d that is unknown or out of order", id)
		}
		m.missing(last, order[id])
		last = order[id]
		m.write(id, body)
		if body.Len() > 0 {
			return refuse("its section with id %d has %d bytes too many", id, body.Len())
		}
		if body.Failed() {
			return refuse("its section with id %d: %v", id, body.Err())
		}
	}
	m.missing(last, len(order))
	return m.r.Err()
}

// missing writes the sections that the rewriter adds items to, if the module has none of them between the positions
// after and before.
func (m *rewriter) missing(after, before int) {
	for _, id := range []byte{sectionType, sectionFunction, sectionGlobal, sectionExport, sectionCode} {
		if p := order[id]; after < p && p < before {
			m.write(id, newReader([]byte{0}))
		}
	}
}

// write writes a section. The length comes first but is known only at the end, so write leaves room for the longest
// encoding, and then moves the body to close the gap.
func (m *rewriter) write(id byte, r *reader) {
	m.out = append(m.out, id)
	at := len(m.out)
	m.out = append(m.out, make([]byte, maxLenU32)...)
	m.section(id, r)
	body := m.out[at+maxLenU32:]
	head := appendU32(m.out[:at], len(body))
	m.out = append(head, body...)
}

// section writes one section's body.
func (m *rewriter) section(id byte, r *reader) {
	switch id {
	case sectionType:
		m.typeSection(r)
	case sectionImport:
		m.importSection(r)
	case sectionFunction:
		m.functionSection(r)
	case sectionTable:
		m.copied(r, func() { m.refType(r); limits(r) })
	case sectionMemory:
		m.copied(r, func() { m.memory = true; limits(r) })
	case sectionGlobal:
		m.globalSection(r)
	case sectionExport:
		m.exportSection(r)
	case sectionStart:
		r.below(uint32(len(m.funcs)), "function")
		m.out = append(m.out, r.b[:r.Offset()]...)
	case sectionElement:
		m.elementSection(r)
	case sectionDataCount:
		r.u32()
		m.out = append(m.out, r.b[:r.Offset()]...)
	case sectionCode:
		m.codeSection(r)
	case sectionData:
		m.copied(r, func() { m.dataSegment(r) })
	}
}

// Bounds on the items that a module can declare. The compiler allocates memory for the declared number of items
// before it reads them, and about 200 bytes for each type.
const (
	maxTypes = 1 << 16
	maxItems = 1 << 20
)

// count reads the number of items.
func (m *rewriter) count(r *reader, limit uint32) uint32 {
	n := r.u32()
	if !r.Failed() && n > limit {
		r.FailWith(refuse("it has %d items, more than the limit of %d", n, limit))
	}
	return n
}

// vector copies a list of items. each reads one of them. added returns the number of items that the caller appends
// afterwards, which the written count includes.
func (m *rewriter) vector(r *reader, added func(n uint32) int, each func(i uint32)) {
	n := m.count(r, maxItems)
	m.out = appendU32(m.out, int(n)+added(n))
	from := r.Offset()
	for i := uint32(0); i < n && !r.Failed(); i++ {
		each(i)
	}
	m.out = append(m.out, r.b[from:r.Offset()]...)
}

// copied copies a list of items unchanged. each reads one of them.
func (m *rewriter) copied(r *reader, each func()) {
	m.vector(r, func(uint32) int { return 0 }, func(uint32) { each() })
}

// limits reads the size of a table or memory.
func limits(r *reader) {
	switch flag := r.Byte(); flag {
	case 0:
		r.u32()
	case 1:
		r.u32()
		r.u32()
	default:
		r.FailWith(refuse("it has limits of the form %#x", flag))
	}
}

func (m *rewriter) dataSegment(r *reader) {
	const passive, explicit = 1, 2
	switch form := r.u32(); form {
	case 0:
		m.constant(r)
	case passive:
	case explicit:
		r.u32() // memory
		m.constant(r)
	default:
		r.FailWith(refuse("it has a data segment of form %d", form))
	}
	r.bytes()
}

// typeSection reads the types. For each list of several results among them it adds the type of a block with these
// results. The type of refill is added last.
func (m *rewriter) typeSection(r *reader) {
	n := m.count(r, maxTypes)
	from := r.Offset()
	m.results = make(map[string]uint32)
	var added [][]byte
	for i := uint32(0); i < n && !r.Failed(); i++ {
		if form := r.Byte(); form != formFunc && !r.Failed() {
			r.FailWith(refuse("type %d is not a function type", i))
		}
		params := r.valueTypes()
		results := r.valueTypes()
		m.types = append(m.types, signature{params: len(params), results: results})
		if _, have := m.results[string(results)]; len(results) > 1 && !have {
			m.results[string(results)] = n + uint32(len(added))
			added = append(added, results)
		}
	}
	m.refillType = n + uint32(len(added))
	m.out = appendU32(m.out, int(n)+len(added)+1)
	m.out = append(m.out, r.b[from:r.Offset()]...)
	for _, results := range added {
		m.out = append(m.out, formFunc, 0)
		m.out = appendU32(m.out, len(results))
		m.out = append(m.out, results...)
	}
	m.out = append(m.out, formFunc, 0, 0)
}

// importSection reads the imported functions. It refuses all other imports, because they would shift the indices of
// the added globals or make metering incomplete.
func (m *rewriter) importSection(r *reader) {
	for n := m.count(r, maxItems); n > 0 && !r.Failed(); n-- {
		module, name := r.bytes(), r.bytes()
		if kind := r.Byte(); kind != 0 && !r.Failed() {
			r.FailWith(refuse("it imports %q of %q, which is not a function", name, module))
		}
		m.funcs = append(m.funcs, r.below(uint32(len(m.types)), "type"))
	}
	m.imports = len(m.funcs)
	m.out = append(m.out, r.b[:r.Offset()]...)
}

// functionSection adds refill at the end, so that no index of the module changes.
func (m *rewriter) functionSection(r *reader) {
	m.vector(r, func(uint32) int { return 1 }, func(uint32) {
		m.funcs = append(m.funcs, r.below(uint32(len(m.types)), "type"))
	})
	m.out = appendU32(m.out, int(m.refillType))
}

// globalSection adds Left, Rest and Stop.
func (m *rewriter) globalSection(r *reader) {
	m.vector(r, func(n uint32) int { m.globals = n; return 3 }, func(i uint32) {
		kind := r.valueType()
		changes := r.Byte() == 1
		if i == 0 {
			m.stack = kind == typeI32 && changes
		}
		m.constant(r)
	})
	m.out = append(m.out, typeI64, 1, opI64Const, 0, opEnd)
	m.out = append(m.out, typeI64, 1, opI64Const, 0, opEnd)
	m.out = append(m.out, typeI32, 1, opI32Const, 0, opEnd)
}

func (m *rewriter) exportSection(r *reader) {
	added := []string{Left, Rest, Stop}
	indices := []uint32{m.globals, m.globals + 1, m.globals + 2}
	if m.stack {
		added, indices = append(added, Stack), append(indices, 0)
	}
	m.vector(r, func(uint32) int { return len(added) }, func(uint32) {
		name, kind := r.bytes(), r.Byte()
		switch kind {
		case 0:
			r.below(uint32(len(m.funcs)), "function")
		case kindGlobal:
			r.below(m.globals, "global")
		default:
			r.u32()
		}
		if reservedName(name) {
			r.FailWith(refuse("it exports %q; names that begin with %s are reserved", name, reserved))
		}
	})
	for i, name := range added {
		m.out = appendU32(m.out, len(name))
		m.out = append(append(m.out, name...), kindGlobal)
		m.out = appendU32(m.out, int(indices[i]))
	}
}

// elementSection checks the elements. None may refer to refill, because the module could then call it.
func (m *rewriter) elementSection(r *reader) {
	m.copied(r, func() {
		const (
			passive     = 1
			explicit    = 2
			expressions = 4
		)
		form := r.u32()
		if form > 7 {
			r.FailWith(refuse("it has an element segment of form %d", form))
			return
		}
		if form&passive == 0 {
			if form&explicit != 0 {
				r.u32() // table
			}
			m.constant(r)
		}
		switch {
		case form&(passive|explicit) == 0:
		case form&expressions != 0:
			m.refType(r)
		default:
			r.Byte() // kind
		}
		for n := r.u32(); n > 0 && !r.Failed(); n-- {
			if form&expressions != 0 {
				m.constant(r)
			} else {
				r.below(uint32(len(m.funcs)), "function")
			}
		}
	})
}

// constant reads a constant expression.
func (m *rewriter) constant(r *reader) {
	for !r.Failed() {
		switch op := r.Byte(); op {
		case opEnd:
			return
		case opI32Const:
			r.signed(5)
		case opI64Const:
			r.signed(10)
		case opF32Const:
			r.Take(4)
		case opF64Const:
			r.Take(8)
		case opGlobalGet:
			r.below(m.globals, "global")
		case opRefNull:
			m.refType(r)
		case opRefFunc:
			r.below(uint32(len(m.funcs)), "function")
		case opVector:
			if sub := r.Byte(); sub != 12 && !r.Failed() {
				r.FailWith(refuse("it has the instruction 0xfd %#x in a constant", sub))
			}
			r.Take(16)
		default:
			if !r.Failed() {
				r.FailWith(refuse("it has the instruction %#x in a constant", op))
			}
		}
	}
}

func (m *rewriter) refType(r *reader) {
	if t := r.Byte(); !r.Failed() && !slices.Contains([]byte{refFunc, refExtern}, t) {
		r.FailWith(refuse("it has a reference of type %#x, which is not supported", t))
	}
}

// codeSection rewrites the functions and adds the code of refill.
func (m *rewriter) codeSection(r *reader) {
	n := r.u32()
	if int(n) != len(m.funcs)-m.imports && !r.Failed() {
		r.FailWith(refuse("it declares %d functions and has the code of %d", len(m.funcs)-m.imports, n))
	}
	m.out = appendU32(m.out, int(n)+1)
	for i := uint32(0); i < n && !r.Failed(); i++ {
		body := newReader(r.bytes())
		if r.Failed() {
			return
		}
		m.code.rewrite(m, body, m.types[m.funcs[m.imports+int(i)]])
		if body.Failed() {
			r.FailWith(refuse("function %d: %v", m.imports+int(i), body.Err()))
			return
		}
		m.out = appendU32(m.out, len(m.code.out))
		m.out = append(m.out, m.code.out...)
	}
	refill := m.refill()
	m.out = appendU32(m.out, len(refill))
	m.out = append(m.out, refill...)
}
