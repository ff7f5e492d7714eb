package jsbuild

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/locuskv/locus/internal/base/wire"
)

const (
	preamble = "\x00asm\x01\x00\x00\x00"
	pageSize = 64 << 10
)

// These are the IDs of a module's sections.
const (
	sectionType     = 1
	sectionImport   = 2
	sectionFunction = 3
	sectionTable    = 4
	sectionMemory   = 5
	sectionGlobal   = 6
	sectionExport   = 7
	sectionElement  = 9
	sectionCode     = 10
	sectionData     = 11
)

const kindFunction, kindMemory = 0, 2

var errLayout = errors.New("jsbuild: the engine or the adapter has a layout that the linker does not know")

// module is a WebAssembly module as wasm-ld writes a program: it imports only functions, and has one table that is filled
// from index 1, one memory, and the stack pointer as its only global.
type module struct {
	types     [][]byte
	imports   []imported
	functions []function
	pages     uint32
	globals   []byte // the whole section
	exports   []exported
	table     []uint32
	data      []segment
}

type imported struct {
	module, name string
	signature    uint32
}

type function struct {
	signature uint32
	body      []byte
}

type exported struct {
	name  string
	kind  byte
	index uint32
}

type segment struct {
	offset uint32
	bytes  []byte
}

type reader struct{ wire.Reader }

func newReader(b []byte) *reader { return &reader{wire.NewReader(b, errLayout)} }

// number reads an LEB128 number, which wasm-ld may have padded. The result is valid if the number is not negative.
func (r *reader) number() (n uint32) {
	for shift := 0; ; shift += 7 {
		b := r.Byte()
		n |= uint32(b&0x7f) << shift
		if b < 0x80 {
			return n
		}
	}
}

func (r *reader) vector() []byte { return r.Take(uint64(r.number())) }

func (r *reader) expect(want ...byte) {
	if !bytes.Equal(r.Take(uint64(len(want))), want) {
		r.FailWith(errLayout)
	}
}

func decode(code []byte) (*module, error) {
	m, r := new(module), newReader(code)
	for r.expect([]byte(preamble)...); r.Len() > 0 && !r.Failed(); {
		switch id, content := r.Byte(), r.vector(); id {
		case sectionGlobal:
			m.globals = content
		case sectionType, sectionImport, sectionFunction, sectionMemory, sectionExport, sectionElement, sectionCode, sectionData:
			section := newReader(content)
			for i := range section.number() {
				m.decodeItem(section, id, i)
				if section.Failed() {
					return nil, errLayout
				}
			}
		}
	}
	return m, r.Err()
}

func (m *module) decodeItem(r *reader, section byte, i uint32) {
	switch section {
	case sectionType:
		m.types = append(m.types, appendVector(appendVector([]byte{r.Byte()}, r.vector()), r.vector()))
	case sectionImport:
		from, name := string(r.vector()), string(r.vector())
		r.expect(kindFunction)
		m.imports = append(m.imports, imported{from, name, r.number()})
	case sectionFunction:
		m.functions = append(m.functions, function{signature: r.number()})
	case sectionMemory:
		r.expect(0)
		m.pages = r.number()
	case sectionExport:
		m.exports = append(m.exports, exported{string(r.vector()), r.Byte(), r.number()})
	case sectionElement:
		r.expect(0, opI32Const, 1, opEnd)
		for range r.number() {
			m.table = append(m.table, r.number())
		}
	case sectionCode:
		m.functions[i].body = r.vector()
	case sectionData:
		r.expect(0, opI32Const)
		offset := r.number()
		r.expect(opEnd)
		m.data = append(m.data, segment{offset, r.vector()})
	}
}

func (m *module) tableSize() uint32 { return 1 + uint32(len(m.table)) }

// setMemory makes the module start with an image of its memory. Long runs of zeros take no space.
func (m *module) setMemory(image []byte) {
	m.pages, m.data = uint32(len(image)/pageSize+1), nil
	gap := make([]byte, 256)
	for rest := bytes.TrimLeft(image, "\x00"); len(rest) > 0; {
		run, after, _ := bytes.Cut(rest, gap)
		m.data = append(m.data, segment{uint32(len(image) - len(rest)), run})
		rest = bytes.TrimLeft(after, "\x00")
	}
}

func (m *module) encode() []byte {
	out := []byte(preamble)
	section := func(id byte, content []byte) { out = appendVector(append(out, id), content) }
	section(sectionType, list(m.types, func(b, t []byte) []byte { return append(b, t...) }))
	section(sectionImport, list(m.imports, func(b []byte, i imported) []byte {
		return appendNumber(append(appendVector(appendVector(b, []byte(i.module)), []byte(i.name)), kindFunction), i.signature)
	}))
	section(sectionFunction, list(m.functions, func(b []byte, f function) []byte { return appendNumber(b, f.signature) }))
	section(sectionTable, appendNumber([]byte{1, typeFuncRef, 0}, m.tableSize()))
	section(sectionMemory, appendNumber([]byte{1, 0}, m.pages))
	section(sectionGlobal, m.globals)
	section(sectionExport, list(m.exports, func(b []byte, e exported) []byte {
		return appendNumber(append(appendVector(b, []byte(e.name)), e.kind), e.index)
	}))
	section(sectionElement, append([]byte{1, 0, opI32Const, 1, opEnd}, list(m.table, appendNumber)...))
	section(sectionCode, list(m.functions, func(b []byte, f function) []byte { return appendVector(b, f.body) }))
	section(sectionData, list(m.data, func(b []byte, s segment) []byte {
		b = appendConstant(append(b, 0), s.offset)
		return appendVector(append(b, opEnd), s.bytes)
	}))
	return out
}

func list[T any](items []T, add func([]byte, T) []byte) []byte {
	b := appendNumber(nil, uint32(len(items)))
	for _, item := range items {
		b = add(b, item)
	}
	return b
}

func appendNumber(b []byte, n uint32) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendVector(b, content []byte) []byte {
	return append(appendNumber(b, uint32(len(content))), content...)
}

// appendConstant appends i32.const.
func appendConstant(b []byte, n uint32) []byte {
	b = appendNumber(append(b, opI32Const), n)
	if last := len(b) - 1; b[last]&0x40 != 0 { // the constant is signed, and this bit would make it negative
		b = append(b[:last], b[last]|0x80, 0)
	}
	return b
}
