package wasm

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tetratelabs/wazero"
	wasm "github.com/tetratelabs/wazero/api"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Results of host functions that are neither a length nor 0.
const (
	answerAbsent = -1
	// answerFailed says that the call has failed, whatever the guest does next. The guest should return at once.
	answerFailed = -2
)

// hostSpec is one function of the module "locus".
type hostSpec struct {
	name string
	signature
	run func(e *env, m memory, stack []uint64)
}

// hostFunctions is the complete interface of a guest to the node. Each function takes its arguments from the stack
// and leaves its result there.
var hostFunctions = append([]hostSpec{
	{"get", sig([]wasm.ValueType{i32, i32, i32, i32}, i64), hostGet},
	{"get_many", sig([]wasm.ValueType{i32, i32, i32, i32}, i64), hostGetMany},
	{"scan_open", sig([]wasm.ValueType{i32, i32, i32, i32}, i32), hostScanOpen},
	{"scan_next", sig([]wasm.ValueType{i32, i32, i32}, i64), hostScanNext},
	{"scan_close", sig([]wasm.ValueType{i32}), hostScanClose},
	{"put", sig([]wasm.ValueType{i32, i32, i32, i32, i64}, i32), hostPut},
	{"delete", sig([]wasm.ValueType{i32, i32}, i32), hostDelete},
	{importSend, sig([]wasm.ValueType{i32, i32, i32, i32, i32, i32, i32, i32, i32}, i32), hostSend},
	{"emit", sig([]wasm.ValueType{i32, i32}, i32), hostEmit},
	{"error", sig([]wasm.ValueType{i64, i32, i32}), hostError},
	{"log", sig([]wasm.ValueType{i32, i32}), hostLog},
	{"timestamp", sig(nil, i64), hostTimestamp},
	{"call_id", sig([]wasm.ValueType{i32}), hostCallID},
	{"key", sig([]wasm.ValueType{i32, i32}, i64), hostKey},
	{"random", sig([]wasm.ValueType{i32, i32}), hostRandom},
	{"tx_get", sig([]wasm.ValueType{i32, i32, i32, i32, i32, i32, i32}, i64), hostTxGet},
	{"tx_get_many", sig([]wasm.ValueType{i32, i32, i32, i32}, i64), hostTxGetMany},
	{"tx_scan_open", sig([]wasm.ValueType{i32, i32, i32, i32, i32, i32, i32, i32}, i32), hostTxScanOpen},
	{"tx_put", sig([]wasm.ValueType{i32, i32, i32, i32, i32, i32}, i32), hostTxPut},
	{"tx_add", sig([]wasm.ValueType{i32, i32, i32, i32, i64}, i32), hostTxAdd},
	{"tx_delete", sig([]wasm.ValueType{i32, i32, i32, i32}, i32), hostTxDelete},
}, applicationFunctions...)

// applicationFunctions are the host functions that need version.Applications.
var applicationFunctions = []hostSpec{
	{"tx_write", sig([]wasm.ValueType{i32, i32, i32, i32, i32, i32, i64, i64, i32}, i32), hostTxWrite},
	{"tx_expiry", sig([]wasm.ValueType{i32, i32, i32, i32}, i64), hostTxExpiry},
	{"tx_send", sig([]wasm.ValueType{i32, i32, i32, i32, i32, i32, i32, i32, i32}, i32), hostTxSend},
	{"tx_do", sig([]wasm.ValueType{i32, i32, i32, i32}, i64), hostTxDo},
	{"caller", sig([]wasm.ValueType{i32, i32}, i64), hostCaller},
}

func hostFunction(name string) *hostSpec {
	for i := range hostFunctions {
		if hostFunctions[i].name == name {
			return &hostFunctions[i]
		}
	}
	return nil
}

// instantiateHost defines the module "locus" in a runtime.
func instantiateHost(ctx context.Context, r wazero.Runtime) error {
	b := r.NewHostModuleBuilder(moduleLocus)
	for _, h := range hostFunctions {
		f := wasm.GoModuleFunc(func(ctx context.Context, m wasm.Module, stack []uint64) {
			// instance.enter has put the instance into the context.
			i := ctx.Value(instanceKey{}).(*instance)
			i.charge(hostFuel)
			i.checkDeadline()
			h.run(&i.env, memory{m.Memory(), &i.fuelMeter}, stack)
		})
		b.NewFunctionBuilder().WithGoModuleFunction(f, h.params, h.results).Export(h.name)
	}
	_, err := b.Instantiate(ctx)
	return err
}

// memory is a guest's memory as host functions access it. An access outside of it panics with *outOfBounds, which
// ends the guest like a trap.
type memory struct {
	wasm.Memory
	meter *fuelMeter
}

// outOfBounds is the error for a pointer and a length that are not within the guest's memory.
type outOfBounds struct{ ptr, n, size uint32 }

func (o *outOfBounds) Error() string {
	return fmt.Sprintf("it gave the host %d bytes at %#x, which is outside of its memory of %d bytes", o.n, o.ptr, o.size)
}

// slice returns a part of the guest's memory without copying it. It is valid until the guest runs again.
func (m memory) slice(ptr, n uint64) []byte {
	b, ok := m.Read(uint32(ptr), uint32(n))
	if !ok {
		panic(&outOfBounds{uint32(ptr), uint32(n), m.Size()})
	}
	return b
}

// read is slice, and charges the guest for the bytes.
func (m memory) read(ptr, n uint64) []byte {
	b := m.slice(ptr, n)
	m.meter.charge(uint64(len(b)) / bytesPerFuel)
	return b
}

// copyIn copies data into a buffer of the guest and returns the length of data. If data does not fit, it copies
// nothing. It panics if the buffer is not within the guest's memory, even if it copies nothing.
func (m memory) copyIn(ptr, n uint64, data []byte) uint64 {
	if buf := m.slice(ptr, n); len(data) <= len(buf) {
		m.meter.charge(uint64(len(data)) / bytesPerFuel)
		copy(buf, data)
	}
	return uint64(len(data))
}

func failed() uint64 {
	code := int64(answerFailed)
	return uint64(code)
}

func absent() uint64 { return wasm.EncodeI64(answerAbsent) }

func failed32() uint64 { return uint64(uint32(failed())) }

func hostGet(e *env, m memory, stack []uint64) {
	key := m.read(stack[0], stack[1])
	m.slice(stack[2], stack[3])
	if !e.canRead() {
		stack[0] = failed()
		return
	}
	value, found, err := e.guard.Get(key)
	switch {
	case err != nil:
		e.fail(err)
		stack[0] = failed()
	case !found:
		stack[0] = absent()
	default:
		stack[0] = m.copyIn(stack[2], stack[3], value)
	}
}

// hostGetMany looks up several keys in one call, which saves the cost of a call for each key.
func hostGetMany(e *env, m memory, stack []uint64) {
	keys := m.read(stack[0], stack[1])
	m.slice(stack[2], stack[3])
	values, ok := e.getMany(keys, func() { m.meter.charge(hostFuel); m.meter.checkDeadline() })
	if !ok {
		stack[0] = failed()
		return
	}
	stack[0] = m.copyIn(stack[2], stack[3], values)
}

func hostScanOpen(e *env, m memory, stack []uint64) {
	start, end := m.read(stack[0], stack[1]), m.read(stack[2], stack[3])
	handle, ok := e.openScan(start, end)
	if !ok {
		stack[0] = failed32()
		return
	}
	stack[0] = uint64(handle)
}

func hostScanNext(e *env, m memory, stack []uint64) {
	m.slice(stack[1], stack[2])
	if e.procedure != nil {
		hostTxScanNext(e, m, stack)
		return
	}
	batch, ok := e.scanBatch(uint32(stack[0]))
	if !ok {
		stack[0] = failed()
		return
	}
	size := stack[2]
	n := m.copyIn(stack[1], size, batch)
	if n <= uint64(uint32(size)) {
		e.scans[uint32(stack[0])].advance()
	}
	stack[0] = n
}

func hostScanClose(e *env, _ memory, stack []uint64) {
	if i := uint32(stack[0]); i < maxOpenScans {
		e.scans[i] = nil
		if e.procedure != nil {
			e.procedure.closeScan(i)
		}
	}
}

// Times to live of the ABI that are not a number of milliseconds.
const (
	keepTTL = -1 // udf.KeepTTL
	// passedTTL stands for a negative time above -3 ms. Guests of earlier SDKs pass it for every negative time.
	passedTTL = -2
)

// ttlOf converts a time to live of the ABI.
func ttlOf(function string, ms int64) (time.Duration, error) {
	switch {
	case ms == keepTTL:
		return udf.KeepTTL, nil
	case ms == passedTTL:
		return 0, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q: a time to live is negative", function)}
	case ms < 0 || ms > int64(1<<63-1)/int64(time.Millisecond):
		return 0, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q: a time to live of %d ms is out of range", function, ms)}
	}
	return time.Duration(ms) * time.Millisecond, nil
}

func hostPut(e *env, m memory, stack []uint64) {
	key, value := m.read(stack[0], stack[1]), m.read(stack[2], stack[3])
	if !e.canWrite() {
		stack[0] = failed32()
		return
	}
	ttl, err := ttlOf(e.function, int64(stack[4]))
	if err == nil {
		err = e.guard.Put(key, value, ttl)
	}
	e.fail(err)
	stack[0] = e.answer()
}

func hostDelete(e *env, m memory, stack []uint64) {
	key := m.read(stack[0], stack[1])
	if !e.canWrite() {
		stack[0] = failed32()
		return
	}
	e.fail(e.guard.Delete(key))
	stack[0] = e.answer()
}

// hostSend sends a call to a key: keyspace, key, function, codec, argument.
func hostSend(e *env, m memory, stack []uint64) {
	keyspace := m.read(stack[0], stack[1])
	key := m.read(stack[2], stack[3])
	function := m.read(stack[4], stack[5])
	argument := m.read(stack[7], stack[8])
	e.send(string(keyspace), key, string(function), uint32(stack[6]), argument)
	stack[0] = e.answer()
}

func hostEmit(e *env, m memory, stack []uint64) {
	e.emit(m.read(stack[0], stack[1]))
	stack[0] = e.answer()
}

// hostError records an error that the guest reports. The last one counts. A result of tx_do without a message
// stands for that refusal.
func hostError(e *env, m memory, stack []uint64) {
	msg := m.slice(stack[1], stack[2])
	code := int64(stack[0])
	if p := e.procedure; p != nil && len(msg) == 0 && p.refusals[code] != "" {
		code, msg = 0, []byte(p.refusals[code])
	}
	e.refusal = &api.FunctionError{Function: e.function, Code: code, Message: printable(msg[:min(len(msg), maxErrorMessage)])}
	if code == shape.CodeData {
		e.errorData = slices.Clone(msg[:min(len(msg), shape.MaxErrorData+1)])
		m.meter.charge(uint64(len(e.errorData)))
	}
}

func hostLog(e *env, m memory, stack []uint64) {
	text := m.slice(stack[0], stack[1])
	kept := text[:min(len(text), maxLogText)]
	m.meter.charge(uint64(len(kept)) / bytesPerFuel)
	if e.log != nil {
		e.log.Write(string(kept))
	}
	e.logged++
	if e.logged <= maxLogLines && e.sink != nil {
		e.sink(e.function, printable(text[:min(len(text), maxLogLine)]))
	}
}

func hostTimestamp(e *env, _ memory, stack []uint64) {
	e.checkClock()
	stack[0] = uint64(e.info.Timestamp)
}

func hostCallID(e *env, m memory, stack []uint64) {
	copy(m.slice(stack[0], uint64(len(e.info.ID))), e.info.ID[:])
}

func hostKey(e *env, m memory, stack []uint64) { stack[0] = m.copyIn(stack[0], stack[1], e.info.Key) }

func hostCaller(e *env, m memory, stack []uint64) {
	stack[0] = m.copyIn(stack[0], stack[1], []byte(e.info.Caller))
}

func hostRandom(e *env, m memory, stack []uint64) {
	b := m.slice(stack[0], stack[1])
	m.meter.charge(randomFuel * uint64(len(b)))
	_, _ = e.random().Read(b) // never fails
}

var _ udf.Runnable = (*Function)(nil)
