package wasm

import (
	"bytes"
	"encoding/binary"

	wasm "github.com/tetratelabs/wazero/api"

	"github.com/locuskv/locus/internal/base/wire"
)

// memoryImage is the initial memory of a module. The host loads it into each instance in wazero's place, so that modules
// which differ only in their images share their machine code. All TypeScript modules do: their code is the JavaScript
// engine, and the script is data. A guest can't tell the difference, because none of its code runs before the image is loaded.
//
// The zero value loads nothing.
type memoryImage struct {
	pages uint32
	data  []byte // the body of the data section
}

// splitImage returns a module without data and with an empty memory, and the image that completes it. It returns the
// module unchanged if its code may refer to data segments, which requires a data count section, or if anything about its
// memory is unusual or invalid. So wazero accepts the result if and only if it accepts the module.
//
// REQUIRES: restrict and meter.Rewrite have accepted the module, so its sections are well-formed, unique and in order.
func splitImage(module []byte) (code []byte, image memoryImage) {
	code = append(make([]byte, 0, len(module)), preamble...)
	for r := newReader(module[preambleBytes:]); r.Len() > 0; {
		id, body := r.Byte(), r.bytes()
		switch id {
		case sectionDataCount:
			return module, memoryImage{}
		case sectionData:
			image.data = bytes.Clone(body)
			continue
		case sectionMemory:
			body, image.pages = emptyMemory(body)
		}
		code = wire.AppendBytes(append(code, id), body)
	}
	fits := func(offset uint32, b []byte) bool { return uint64(offset)+uint64(len(b)) <= uint64(image.pages)<<16 }
	if image.pages == 0 || !image.allSegments(fits) {
		return module, memoryImage{}
	}
	return code, image
}

// emptyMemory returns a memory section with an initial size of 0, and the size that it had. That is 0 if the section
// declares no valid memory.
func emptyMemory(section []byte) (emptied []byte, pages uint32) {
	r := newReader(section)
	_ = r.u32()
	flag := r.Byte()
	pages = r.u32()
	emptied = []byte{1, flag, 0}
	if flag == limitsMinMax {
		most := r.u32()
		if most < pages {
			return section, 0
		}
		emptied = binary.AppendUvarint(emptied, uint64(most))
	}
	return emptied, pages
}

// load fills the memory of a new instance, and reports whether the memory could grow to the image's size.
func (m memoryImage) load(memory wasm.Memory) bool {
	if m.pages == 0 {
		return true
	}
	_, grown := memory.Grow(m.pages)
	return grown && m.allSegments(memory.Write)
}

// allSegments reports whether all segments are active, have a constant offset that is not negative, and satisfy f.
func (m memoryImage) allSegments(f func(offset uint32, b []byte) bool) bool {
	const (
		active     = 0
		opI32Const = 0x41
		opEnd      = 0x0b
		signBit    = 0x40
	)
	r := newReader(m.data)
	for range r.u32() {
		if r.Byte() != active || r.Byte() != opI32Const {
			return false
		}
		offset := r.u32() // without its sign bit, a signed number is encoded like an unsigned one
		if r.Failed() || m.data[r.Offset()-1]&signBit != 0 || int32(offset) < 0 || r.Byte() != opEnd || !f(offset, r.bytes()) {
			return false
		}
	}
	return !r.Failed()
}
