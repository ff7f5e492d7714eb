package wasm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/locuskv/locus/internal/base/wire"
)

// Section ids and other numbers of the WebAssembly binary format, chapter 5 of the specification.
const (
	sectionImport    = 2
	sectionTable     = 4
	sectionMemory    = 5
	sectionStart     = 8
	sectionData      = 11
	sectionDataCount = 12

	externFunc    = 0
	refFunc       = 0x70
	refExtern     = 0x6f
	limitsMin     = 0
	limitsMinMax  = 1
	preambleBytes = 8
)

var preamble = []byte("\x00asm\x01\x00\x00\x00")

// moduleError is a fault in the bytes of a module. Its text continues a sentence about the module ("it has ...").
type moduleError string

func (e moduleError) Error() string { return string(e) }

func badModule(format string, args ...any) error { return moduleError(fmt.Sprintf(format, args...)) }

// restrict checks the sections of a module that could make the compiler or an instance use more resources than
// allowed, and that wazero does not bound: imports, tables, memory and the start section. It returns the module with
// a maximum size for every table, so that table.grow can't allocate memory. It does not validate the rest of the
// module; the compiler does.
func restrict(module []byte, memoryLimitPages uint32) ([]byte, error) {
	if !bytes.HasPrefix(module, preamble) {
		return nil, moduleError("it is not a WebAssembly module of version 1")
	}
	out := append(make([]byte, 0, len(module)+64), preamble...)
	r := newReader(module[preambleBytes:])
	for n := 0; r.Len() > 0; n++ {
		if n == maxSections {
			return nil, badModule("it has more than %d sections", maxSections)
		}
		id := r.Byte()
		body := r.bytes()
		if r.Failed() {
			return nil, badModule("section %d (id %d) is truncated", n, id)
		}
		body, err := restrictSection(id, body, memoryLimitPages)
		if err != nil {
			return nil, err
		}
		out = wire.AppendBytes(append(out, id), body)
	}
	return out, nil
}

func restrictSection(id byte, body []byte, memoryLimitPages uint32) ([]byte, error) {
	r := newReader(body)
	var err error
	switch id {
	case sectionImport:
		err = checkImports(r)
	case sectionTable:
		body, err = boundTables(r)
	case sectionMemory:
		err = checkMemory(r, memoryLimitPages)
	case sectionStart:
		err = moduleError("it has a start section; functions may do their work in calls only (export _initialize instead)")
	default:
		return body, nil
	}
	if err == nil && r.Failed() {
		err = badModule("the section with id %d is damaged", id)
	}
	return body, err
}

// checkImports refuses imports other than the functions that importAllowed accepts.
func checkImports(r *reader) error {
	for n := r.u32(); n > 0 && !r.Failed(); n-- {
		module := string(r.bytes())
		name := string(r.bytes())
		kind := r.Byte()
		if r.Failed() {
			return nil
		}
		if kind != externFunc {
			return badModule("it imports %q of %q, which is not a function; nothing else can be imported", name, module)
		}
		r.u32() // type
		if !importAllowed(module, name) {
			return badModule("it imports the function %q of %q, which is not available to guests%s", name, module, lacking(module, name))
		}
	}
	return nil
}

// boundTables returns the table section with each table's maximum size set to its minimum size.
func boundTables(r *reader) ([]byte, error) {
	n := r.u32()
	out := binary.AppendUvarint(nil, uint64(n))
	total := uint64(0)
	for ; n > 0 && !r.Failed(); n-- {
		kind := r.Byte()
		flag := r.Byte()
		low := r.u32()
		if !r.Failed() && (kind != refFunc && kind != refExtern || flag != limitsMin && flag != limitsMinMax) {
			return nil, badModule("it has a table of a form that is not supported (type %#x, limits %#x)", kind, flag)
		}
		if flag == limitsMinMax {
			if high := r.u32(); high < low && !r.Failed() {
				return nil, badModule("it has a table of at least %d and at most %d elements", low, high)
			}
		}
		if total += uint64(low); total > maxTableElements {
			return nil, badModule("its tables have %d elements, more than the limit of %d", total, maxTableElements)
		}
		out = append(out, kind, limitsMinMax)
		out = binary.AppendUvarint(out, uint64(low))
		out = binary.AppendUvarint(out, uint64(low))
	}
	return out, nil
}

func checkMemory(r *reader, limit uint32) error {
	if n := r.u32(); n > 1 {
		return badModule("it has %d memories; one is allowed", n)
	} else if n == 0 {
		return nil
	}
	flag, low := r.Byte(), r.u32()
	if !r.Failed() && flag != limitsMin && flag != limitsMinMax {
		return badModule("its memory is of a form that is not supported (limits %#x: shared or 64-bit)", flag)
	}
	if low > limit {
		return badModule("its memory begins with %d pages, more than the limit of %d pages (%d KiB)", low, limit, uint64(limit)*64)
	}
	if flag == limitsMinMax {
		if high := r.u32(); high > limit {
			return badModule("its memory may grow to %d pages, more than the limit of %d pages (%d KiB)", high, limit, uint64(limit)*64)
		}
	}
	return nil
}

// reader decodes the fields of a module.
type reader struct{ wire.Reader }

func newReader(b []byte) *reader { return &reader{wire.NewReader(b, moduleError("cut off"))} }

// bytes reads bytes that follow their length.
func (r *reader) bytes() []byte { return r.Take(uint64(r.u32())) }

// u32 reads an unsigned LEB128 number of at most five bytes.
func (r *reader) u32() uint32 {
	start, v := r.Offset(), r.Uvarint()
	if r.Offset()-start > binary.MaxVarintLen32 || v > math.MaxUint32 {
		r.Fail()
		return 0
	}
	return uint32(v)
}
