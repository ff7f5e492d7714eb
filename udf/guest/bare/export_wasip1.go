//go:build wasip1

package bare

import (
	"encoding/binary"
	"errors"
	"unsafe"

	"github.com/locuskv/locus/udf/internal/shape"
)

// This file has the functions that the host calls (docs/reference/abi.md). Buffers that the host reads or writes are in package
// variables, so that the garbage collector does not free them before the host is done.
var (
	input  []byte // the buffer that the host asked for, and fills before an entry
	output []byte // the result that the host reads after an entry
	fold   Fold   // the accumulator of the current run, if it is of a range function

	mapBatch MapFunc // the function of the current run, if it is of a map function
	outputs  []byte  // the outputs of one batch
)

// minInput is the least size of the buffer for the host, so that it rarely has to grow.
const minInput = 4 << 10

//go:wasmexport locus_abi_version
func abiVersion() int32 { return 1 }

//go:wasmexport locus_describe
func describe() int64 { return give(Manifest()) }

//go:wasmexport locus_alloc
func alloc(n int32) unsafe.Pointer {
	if n < 0 {
		return nil
	}
	if int(n) > cap(input) {
		input = make([]byte, max(int(n)+int(n)/8, minInput))
	}
	return unsafe.Pointer(unsafe.SliceData(input[:cap(input)]))
}

//go:wasmexport locus_call
func callEntry(index, ptr, n int32) int64 {
	if f := entry(index); f != nil && f.Kind.HasKeyspaces() {
		return serve(index, &infoHost{caller: unknownCaller}, take(ptr, n))
	}
	return serve(index, wasmHost{}, take(ptr, n))
}

// unknownCaller is the caller of a procedure on a node that does not know locus_call_as. It differs from the empty
// name of a cluster without permissions, so a procedure that checks its caller refuses it.
const unknownCaller = "?"

//go:wasmexport locus_call_as
func callAsEntry(index, ptr, n, callerLen int32) int64 {
	all := take(ptr, n+callerLen)
	return serve(index, &infoHost{caller: string(all[n:])}, all[:n:n])
}

//go:wasmexport locus_call_keys
func callKeysEntry(index, ptr, n, keysLen int32) int64 {
	all := take(ptr, n+keysLen)
	keys := cutValues(nil, append([]byte(nil), all[n:]...)) // a copy, as Info.Key is
	return serve(index, &infoHost{keys: keys}, all[:n:n])
}

func serve(index int32, h Host, arg []byte) int64 {
	f := entry(index)
	if f == nil || f.call == nil {
		fail(&shape.Error{Message: "the module has no such call function"})
		return 0
	}
	tx := &Tx{host: h}
	result, err := f.call(tx, arg)
	_ = tx.end() // the host knows its own error
	return finish(result, err)
}

//go:wasmexport locus_range_init
func rangeInit(index, ptr, n int32) {
	fold, mapBatch = nil, nil
	f := entry(index)
	if f == nil || f.begin == nil && f.beginMap == nil {
		fail(&shape.Error{Message: "the module has no such range or map function"})
		return
	}
	var err error
	arg := append([]byte(nil), take(ptr, n)...) // the run may retain it
	if f.begin != nil {
		fold, err = f.begin(arg)
	} else {
		mapBatch, err = f.beginMap(arg)
	}
	if err != nil {
		fail(err)
	}
}

//go:wasmexport locus_range_add
func rangeAdd(ptr, n int32) { check(func(f Fold) error { return f.Add(take(ptr, n)) }) }

//go:wasmexport locus_range_merge
func rangeMerge(ptr, n int32) { check(func(f Fold) error { return f.Merge(take(ptr, n)) }) }

//go:wasmexport locus_range_encode
func rangeEncode() int64 { return produce(Fold.Encode) }

//go:wasmexport locus_range_result
func rangeResult() int64 { return produce(Fold.Result) }

//go:wasmexport locus_map
func mapEntry(ptr, n int32) int64 {
	if mapBatch == nil {
		return finish(nil, errNoRun)
	}
	err := mapOutputs(take(ptr, n))
	return finish(outputs, err)
}

// maxHeld bounds the outputs that are collected in the guest's memory, which can't hold all outputs of a batch.
const maxHeld = 512 << 10

// mapOutputs maps a batch and collects its outputs in the variable outputs, for the host to read. Above maxHeld it
// passes them to the host at once. If the host refuses one, the batch has too many outputs, and the function ends.
func mapOutputs(batch []byte) (err error) {
	outputs = outputs[:0]
	refused := false
	defer func() {
		if refused {
			recover()
			err = errHost
		}
	}()
	emit := func(output []byte) {
		if refused = refused || answer(hostEmit(at(output))) != nil; refused {
			panic(errHost)
		}
	}
	return mapBatch(batch, func(output []byte) {
		if len(outputs)+outputHeader+len(output) > maxHeld {
			for held := outputs; len(held) > 0; {
				end := outputHeader + binary.LittleEndian.Uint32(held)
				emit(held[outputHeader:end])
				held = held[end:]
			}
			outputs = outputs[:0]
		}
		if outputHeader+len(output) > maxHeld {
			emit(output)
			return
		}
		outputs = binary.LittleEndian.AppendUint32(outputs, uint32(len(output)))
		outputs = append(outputs, output...)
	})
}

// outputHeader is the size of the length field in front of each output.
const outputHeader = 4

func entry(index int32) *function {
	if index < 0 || int(index) >= len(functions) {
		return nil
	}
	return &functions[index]
}

// take returns the host's input, which is always in the buffer that the host got from alloc.
func take(_, n int32) []byte { return input[:n:n] }

func give(b []byte) int64 {
	output = b
	return int64(uintptr(unsafe.Pointer(unsafe.SliceData(b))))<<32 | int64(len(b))
}

func finish(b []byte, err error) int64 {
	if err != nil {
		fail(err)
		return 0
	}
	return give(b)
}

var errNoRun = errors.New("no run is under way")

func check(f func(Fold) error) {
	err := errNoRun
	if fold != nil {
		err = f(fold)
	}
	if err != nil {
		fail(err)
	}
}

func produce(f func(Fold) ([]byte, error)) int64 {
	if fold == nil {
		return finish(nil, errNoRun)
	}
	return finish(f(fold))
}

// fail reports to the host that the entry failed.
func fail(err error) {
	code := int64(0)
	var own *shape.Error
	if errors.As(err, &own) {
		code = int64(own.Code)
		if own.Data != "" {
			hostError(shape.CodeData, unsafe.Pointer(unsafe.StringData(own.Data)), int32(len(own.Data)))
		}
	}
	msg := err.Error()
	hostError(code, unsafe.Pointer(unsafe.StringData(msg)), int32(len(msg)))
}
