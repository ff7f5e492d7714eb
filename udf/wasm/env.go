package wasm

import (
	"bytes"
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"unicode"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/appbind"
	"github.com/locuskv/locus/udf/internal/shape"
)

// env is everything that the guest can access during one entry. Each entry gets a new one, so nothing of one call is
// left for the next.
type env struct {
	function string
	store    udf.StoreView // nil: the function may not read
	tx       udf.StoreTx   // nil: the function may not write
	info     udf.Info
	call     *callctx.Call
	fresh    bool                        // the random numbers are new ones, because there is no ID to seed them
	fixed    bool                        // with fresh: their seed is zero instead
	log      *shape.CallLog              // nil: the call has no log
	sink     func(function, line string) // Options.Log
	guard    udf.Guard                   // wraps store and tx; every access goes through it
	maxMany  int                         // maximum size of the answer to one get_many, in bytes
	step     step
	// run is the run of a range or map function that the entry belongs to, or nil.
	run *accumulator
	// mapping says that the entry maps a batch, so the guest may emit outputs.
	mapping bool
	// procedure takes the place of store and tx in a procedure.
	procedure *procedureRun

	// failed is the first error of the store or of a limit. The call ends with it, whatever the guest does.
	failed error
	// errorData is what the guest has attached to its error. It has not been checked.
	errorData []byte
	// refusal is the error that the guest itself reported.
	refusal *api.FunctionError
	scans   [maxOpenScans]*scan
	outputs outputs
	logged  int // how often the guest called the import log
	chacha  *rand.ChaCha8
	// timedAt is the fuel that was used when the guest last read the monotonic clock, or 0.
	timedAt uint64
}

// step is the step of a range function that an entry runs. Its zero value stands for every other entry.
type step struct {
	export *exportSpec
	size   int // bytes of the accumulator that is merged
}

// smaller says how to spend less on an accumulator.
const smaller = " (a smaller accumulator takes less, or in Go one with MarshalBinary and UnmarshalBinary)"

// String says what the function was doing, for errors; it is empty for the zero value.
func (s step) String() string {
	switch s.export {
	case &exportInit:
		return "beginning a run"
	case &exportAdd:
		return "adding records"
	case &exportMerge:
		return fmt.Sprintf("merging an accumulator of %d bytes", s.size) + smaller
	case &exportEncode:
		return "encoding its accumulator" + smaller
	case &exportResult:
		return "computing its result"
	}
	return ""
}

// scan is an open scan: the rest of its span, and the next batch if it has been read but not yet copied to the guest.
type scan struct {
	span    udf.Span
	pending []byte
	next    []byte
	done    bool
}

// bind sets what the environment takes from the function: its limits and capabilities.
func (e *env) bind(f *Function) {
	o := f.runtime.options
	e.function = f.name
	e.sink = o.Log
	e.maxMany = o.MaxResultBytes
	e.outputs = outputs{function: f.name, can: &f.entry.Capabilities}
	e.guard = udf.NewGuard(f.name, &f.entry.Capabilities, e.store, e.tx,
		uint64(o.MaxReadBytes), uint64(o.MaxWriteBytes))
}

// fail records err, unless an earlier error was recorded. A nil err is ignored.
func (e *env) fail(err error) {
	if denied, ok := err.(*appbind.Denied); ok {
		err = &api.PermissionError{Function: e.function, Reason: denied.Reason}
	}
	if aborted, ok := err.(*appbind.Aborted); ok {
		err = e.misuse("%s", aborted.Reason)
	}
	if e.failed == nil {
		e.failed = err
	}
}

// answer returns the result of a host function that returns no data: 0, or answerFailed if the call has failed.
func (e *env) answer() uint64 {
	if e.failed != nil {
		return failed32()
	}
	return 0
}

// misuse returns the error of a guest that has violated the ABI.
func (e *env) misuse(format string, args ...any) error {
	return &api.FunctionError{Function: e.function, Code: udf.CodeCrashed, Message: fmt.Sprintf(format, args...)}
}

func (e *env) deny(what string) {
	e.fail(e.misuse("a function of its kind may not %s", what))
}

func (e *env) canRead() bool {
	if e.procedure != nil {
		e.deny("read without a keyspace: use tx_get, tx_get_many or tx_scan_open")
	} else if e.store == nil {
		e.deny("read")
	}
	return e.failed == nil
}

func (e *env) canWrite() bool {
	if e.procedure != nil {
		e.deny("write without a keyspace: use tx_put or tx_delete")
	} else if e.tx == nil {
		e.deny("write")
	}
	return e.failed == nil
}

// absentLen takes the place of the length of a value for a key that does not exist.
const absentLen = 1<<32 - 1

// getMany looks up packed keys and packs their values in the same way: each item follows its length in 4 bytes. It
// calls charge before each lookup. The values are collected in the host's memory first, because the guest's buffer
// for them may overlap the keys.
func (e *env) getMany(keys []byte, charge func()) (values []byte, ok bool) {
	if !e.canRead() {
		return nil, false
	}
	for n := 1; len(keys) > 0; n++ {
		if n > maxGetMany {
			e.fail(e.tooManyKeys())
			return nil, false
		}
		key, rest, whole := cutLengthPrefixed(keys)
		if !whole {
			e.fail(e.misuse("key %d that it gave to get_many is truncated", n))
			return nil, false
		}
		keys = rest
		charge()
		value, found, err := e.guard.Get(key)
		if err != nil {
			e.fail(err)
			return nil, false
		}
		values = e.appendValue(values, value, found)
		if e.failed != nil {
			return nil, false
		}
	}
	return values, true
}

// appendValue adds a value to the answer of a get_many. It fails the call if the answer becomes too large.
func (e *env) appendValue(values, value []byte, found bool) []byte {
	size := uint32(absentLen)
	if found {
		size = uint32(len(value))
	}
	values = append(binary.LittleEndian.AppendUint32(values, size), value...)
	if len(values) > e.maxMany {
		e.fail(&api.LimitError{What: fmt.Sprintf("answer to one get_many of function %q", e.function), Limit: int64(e.maxMany), Got: int64(len(values))})
	}
	return values
}

func (e *env) tooManyKeys() error {
	return &api.LimitError{What: fmt.Sprintf("number of keys in one get_many of function %q", e.function), Limit: maxGetMany, Got: maxGetMany + 1}
}

func (e *env) tooManyScans() error {
	return &api.LimitError{What: fmt.Sprintf("open scans of function %q", e.function), Limit: maxOpenScans, Got: maxOpenScans + 1}
}

// emit adds an output of a map function.
func (e *env) emit(output []byte) {
	switch {
	case e.failed != nil:
	case !e.mapping:
		e.deny("emit")
	default:
		e.fail(e.outputs.add(output))
	}
}

// send sends a call to another key.
func (e *env) send(keyspace string, key []byte, function string, codec uint32, argument []byte) {
	switch {
	case e.failed != nil:
	case e.procedure != nil:
		e.deny("use send: use tx_send")
	case e.tx == nil:
		e.deny("send calls to other keys")
	case codec > uint32(udf.CodecProto):
		e.fail(e.misuse("it sent a call with codec %d; 0 is raw, 1 json, 2 proto", codec))
	default:
		e.fail(e.guard.Send(keyspace, key, function, udf.Codec(codec), argument))
	}
}

func (e *env) openScan(start, end []byte) (handle int, ok bool) {
	if !e.canRead() {
		return 0, false
	}
	span := udf.Span{Start: bytes.Clone(start)}
	if len(end) > 0 {
		span.End = bytes.Clone(end)
	}
	if err := e.guard.CheckSpan(span); err != nil {
		e.fail(err)
		return 0, false
	}
	for i := range e.scans {
		if e.scans[i] == nil {
			e.scans[i] = &scan{span: span}
			return i, true
		}
	}
	e.fail(e.tooManyScans())
	return 0, false
}

// scanBatch returns the next batch of a scan, or an empty one at the end. It returns the same batch until advance is
// called, because the guest may need a larger buffer for it.
func (e *env) scanBatch(handle uint32) (batch []byte, ok bool) {
	if !e.canRead() {
		return nil, false
	}
	if handle >= maxOpenScans || e.scans[handle] == nil {
		e.fail(e.misuse("it used scan %d, which is not open", handle))
		return nil, false
	}
	s := e.scans[handle]
	if s.pending == nil && !s.done {
		b, next, err := udf.ScanStep(&e.guard, s.span)
		if err != nil {
			e.fail(err)
			return nil, false
		}
		s.pending = b
		s.next = next
		s.done = len(b) == 0
	}
	return s.pending, true
}

// advance drops the current batch, after the guest has got it.
func (s *scan) advance() {
	if !s.done {
		s.pending, s.span.Start = nil, s.next
	}
}

// checkClock warns the caller if the guest reads a clock that its kind of function does not have.
func (e *env) checkClock() {
	if e.store == nil && e.procedure == nil {
		e.log.Warn(warning.Clock, 0, nil)
	}
}

// random returns the source of the entry's random bytes.
func (e *env) random() *rand.ChaCha8 {
	if e.chacha != nil {
		return e.chacha
	}

	if e.fresh {
		var seed [32]byte
		if !e.fixed {
			_, _ = crand.Read(seed[:]) // never fails
		}
		e.chacha = rand.NewChaCha8(seed)
		return e.chacha
	}

	id := e.info.ID[:]
	if e.run != nil {
		id = e.run.seed()
	}
	if e.step.export == &exportInit {
		e.log.Warn(warning.Random, 0, nil)
	}
	var err error
	e.chacha, err = e.call.Random(e.function, e.info.Key, id)
	e.fail(err)
	return e.chacha
}

// printable returns text of the guest as valid UTF-8 without control characters, for logs and messages.
func printable(b []byte) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, api.Text(string(b)))
}
