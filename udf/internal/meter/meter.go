package meter

import (
	"bytes"
	"encoding/binary"
	"strings"
)

// Names of the globals that a rewritten module exports in addition to its own exports. The host sets them before it
// enters the module, and reads them afterwards.
const (
	// Left is the remaining fuel of the current slice, an i64. It can be negative between a charge and the next
	// check.
	Left = reserved + "left"
	// Rest is the fuel of the entry beyond the current slice, an i64.
	Rest = reserved + "rest"
	// Stop makes the entry trap at the end of its slice if it is not 0, an i32. The host may set it while the module
	// runs.
	Stop = reserved + "stop"
	// Stack is the module's own first global, if that is a mutable i32. LLVM-based compilers keep the stack pointer
	// for local variables there. The host uses it to explain traps. Modules of other compilers lack this export, or
	// have an unrelated global there.
	Stack = reserved + "stack"

	reserved = "locus_meter_"
)

// Slice is the maximum number of instructions that run before the module checks Stop and yields to Go's scheduler and
// garbage collector.
const Slice = 1 << 20

// Costs, in instructions.
const (
	// BytesPerFuel is the number of bytes that memory.copy, fill and init move at the cost of one instruction.
	BytesPerFuel = 8
	// ElementFuel is the cost of each element that table.copy, fill, init and grow touch.
	ElementFuel = 1
	// PageFuel is the cost of each page that memory.grow adds.
	PageFuel = 64 << 10 / BytesPerFuel
	// FailedGrowFuel is the cost of a memory.grow or table.grow that returns -1.
	FailedGrowFuel = 64
)

// maxGrowth bounds the size of a rewritten module: this many times the original size, plus 64 KiB.
const maxGrowth = 4

var preamble = []byte("\x00asm\x01\x00\x00\x00")

// Section ids.
const (
	sectionCustom    = 0
	sectionType      = 1
	sectionImport    = 2
	sectionFunction  = 3
	sectionTable     = 4
	sectionMemory    = 5
	sectionGlobal    = 6
	sectionExport    = 7
	sectionStart     = 8
	sectionElement   = 9
	sectionCode      = 10
	sectionData      = 11
	sectionDataCount = 12
)

// order is the position of each section in a module, by section id. The data count section comes before the code.
var order = [...]int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 10}

// Rewrite returns the module with the code that counts its instructions; see the package comment. If the module can't
// be metered, the error is an Error that says why. The result is valid if and only if the module was. Rewrite does
// not retain module.
func Rewrite(module []byte) ([]byte, error) {
	m := &rewriter{r: newReader(module)}
	if !bytes.HasPrefix(module, preamble) {
		return nil, Error("it is not a WebAssembly module of version 1")
	}
	m.r.Take(uint64(len(preamble)))
	size := len(module) + len(module)/4 + 1024 // a module written in Go grows by a fifth
	m.out = append(make([]byte, 0, size), preamble...)
	m.limit = maxGrowth*len(module) + 64<<10
	if err := m.sections(); err != nil {
		return nil, err
	}
	return m.out, nil
}

// rewriter is the state of rewriting one module: what the sections that it has read declare.
type rewriter struct {
	r     *reader
	out   []byte
	limit int // maximum length of out, checked while functions are written

	types      []signature
	results    map[string]uint32 // types that are added for blocks with several results, by these results
	refillType uint32
	imports    int      // imported functions
	funcs      []uint32 // the type of each function of the module, imported ones first
	memory     bool
	globals    uint32 // number of the module's own globals; Left, Rest and Stop follow
	stack      bool   // whether the first global is exported as Stack

	code function // reused for all functions
}

// signature is a function type.
type signature struct {
	params  int
	results []byte
}

func reservedName(name []byte) bool { return strings.HasPrefix(string(name), reserved) }

// maxLenU32 is the maximum length of an encoded 32-bit number.
const maxLenU32 = 5

func appendU32(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }
