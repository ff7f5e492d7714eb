//go:build wasip1

package bare

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"
	"time"
	"unsafe"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/shape"
)

//go:wasmimport locus tx_get
func hostTxGet(keyspace string, key unsafe.Pointer, keyLen, flags int32, buf unsafe.Pointer, bufLen int32) int64

//go:wasmimport locus tx_get_many
func hostTxGetMany(keys unsafe.Pointer, keysLen int32, buf unsafe.Pointer, bufLen int32) int64

//go:wasmimport locus tx_scan_open
func hostTxScanOpen(keyspace string, start unsafe.Pointer, startLen int32, end unsafe.Pointer, endLen, limit, flags int32) int32

//go:wasmimport locus tx_put
func hostTxPut(keyspace string, key unsafe.Pointer, keyLen int32, value unsafe.Pointer, valueLen int32) int32

//go:wasmimport locus tx_add
func hostTxAdd(keyspace string, key unsafe.Pointer, keyLen int32, n int64) int32

//go:wasmimport locus tx_delete
func hostTxDelete(keyspace string, key unsafe.Pointer, keyLen int32) int32

//go:wasmimport locus tx_write
func hostTxWrite(keyspace string, key unsafe.Pointer, keyLen int32, value unsafe.Pointer, valueLen int32, ttl, expires int64, flags int32) int32

//go:wasmimport locus tx_expiry
func hostTxExpiry(keyspace string, key unsafe.Pointer, keyLen int32) int64

//go:wasmimport locus tx_send
func hostTxSend(keyspace string, key unsafe.Pointer, keyLen int32, function string, codec int32, argument unsafe.Pointer, argumentLen int32) int32

// wasmTx is the transaction of a procedure. The host remembers its errors, so call.failed is set only when the call ends.
//
// NB: only HandleProcedure may refer to it. The linker then omits its imports from other modules, which older nodes accept.
// It also omits each method that no code calls, so nothing in the SDK may call those of txn.Writer or txn.Sender.
type wasmTx struct {
	call *Tx
	undo *undolog.Log
}

func importedTx(call *Tx) txn.Tx { return wasmTx{call, new(undolog.Log)} }

// UndoLog lets the scans of tables ignore the writes of their loops.
func (t wasmTx) UndoLog() *undolog.Log { return t.undo }

func (t wasmTx) Get(keyspace string, key []byte) ([]byte, bool, error) {
	return t.get(keyspace, key, 0)
}

func (t wasmTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return t.get(keyspace, key, shape.GetForUpdate)
}

func (t wasmTx) get(keyspace string, key []byte, flags int32) ([]byte, bool, error) {
	k, kn := at(key)
	return t.fetch(func(buf unsafe.Pointer, n int32) int64 { return hostTxGet(keyspace, k, kn, flags, buf, n) })
}

func (t wasmTx) fetch(read func(unsafe.Pointer, int32) int64) ([]byte, bool, error) {
	if t.call.failed != nil {
		return nil, false, t.call.failed
	}
	return fetch(read)
}

func (t wasmTx) GetMany(keys ...txn.Key) ([][]byte, error) {
	values := make([][]byte, 0, len(keys))
	for some := range slices.Chunk(keys, maxMany) {
		size := 0
		for _, k := range some {
			size += 4 + len(k.Keyspace) + 4 + len(k.Key)
		}
		packed := make([]byte, 0, size)
		for _, k := range some {
			packed = append(binary.LittleEndian.AppendUint32(packed, uint32(len(k.Keyspace))), k.Keyspace...)
			packed = append(binary.LittleEndian.AppendUint32(packed, uint32(len(k.Key))), k.Key...)
		}
		k, kn := at(packed)
		answer, _, err := t.fetch(func(buf unsafe.Pointer, n int32) int64 { return hostTxGetMany(k, kn, buf, n) })
		if err != nil {
			return nil, err
		}
		values = cutValues(values, answer)
	}
	return values, nil
}

func (t wasmTx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		if err := t.scan(keyspace, span, yield); err != nil {
			yield(txn.Record{}, err)
		}
	}
}

func (t wasmTx) scan(keyspace string, span txn.Span, yield func(txn.Record, error) bool) error {
	if t.call.failed != nil {
		return t.call.failed
	}
	s, sn := at(span.Start)
	e, en := at(span.End)
	flags := int32(0)
	if span.Reverse {
		flags = shape.ScanReverse
	}
	handle := hostTxScanOpen(keyspace, s, sn, e, en, int32(max(math.MinInt32, min(span.Limit, math.MaxInt32))), flags)
	if handle < 0 {
		return errHost
	}
	defer func() {
		if t.call.failed == nil { // otherwise the handle may belong to a later call
			hostScanClose(handle)
		}
	}()
	for {
		batch, _, err := t.fetch(func(buf unsafe.Pointer, n int32) int64 { return hostScanNext(handle, buf, n) })
		if len(batch) == 0 {
			return err
		}
		for key, value := range Batch(batch).All() {
			if !yield(txn.Record{Key: key, Value: value}, nil) {
				return nil
			}
		}
	}
}

func (t wasmTx) Put(keyspace string, key, value []byte) error {
	if t.call.failed != nil {
		return t.call.failed
	}
	k, kn := at(key)
	v, vn := at(value)
	return answer(hostTxPut(keyspace, k, kn, v, vn))
}

func (t wasmTx) Add(keyspace string, key []byte, n int64) error {
	if t.call.failed != nil {
		return t.call.failed
	}
	k, kn := at(key)
	return answer(hostTxAdd(keyspace, k, kn, n))
}

func (t wasmTx) Delete(keyspace string, key []byte) error {
	if t.call.failed != nil {
		return t.call.failed
	}
	k, kn := at(key)
	return answer(hostTxDelete(keyspace, k, kn))
}

func (t wasmTx) Write(w txn.Write) error {
	if t.call.failed != nil {
		return t.call.failed
	}
	var expires int64
	if !w.Expires.IsZero() {
		expires = max(1, w.Expires.UnixMilli())
	}
	var flags int32
	if w.Delete {
		flags |= shape.WriteDelete
	}
	if w.ByTable {
		flags |= shape.WriteByTable
	}
	k, kn := at(w.Key)
	v, vn := at(w.Value)
	return answer(hostTxWrite(w.Keyspace, k, kn, v, vn, shape.TTLMillis(w.TTL), expires, flags))
}

func (t wasmTx) Expiry(keyspace string, key []byte) (time.Time, error) {
	if t.call.failed != nil {
		return time.Time{}, t.call.failed
	}
	k, kn := at(key)
	millis := hostTxExpiry(keyspace, k, kn)
	if millis <= 0 {
		return time.Time{}, answer(int32(millis))
	}
	return time.UnixMilli(millis), nil
}

func (t wasmTx) Send(m txn.Message) error {
	if t.call.failed != nil {
		return t.call.failed
	}
	if m.Later || m.Delay != 0 {
		return Error(0, "a guest cannot send a message with Later or Delay: in an app, use app.Later")
	}
	codec := CodecJSON
	if m.Raw {
		codec = CodecRaw
	}
	k, kn := at(m.Key)
	a, an := at(m.Argument)
	return answer(hostTxSend(m.Keyspace, k, kn, m.Function, int32(codec), a, an))
}

// SealCursor and OpenCursor implement tables.Sealer.
func (t wasmTx) SealCursor(plain string) (string, error) { return onCursor("cursor.seal", plain) }

func (t wasmTx) OpenCursor(sealed string) (string, error) { return onCursor("cursor.open", sealed) }

// cursorCharacters are those of a cursor. None of them needs an escape in JSON.
const cursorCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

func onCursor(op, cursor string) (string, error) {
	if strings.Trim(cursor, cursorCharacters) != "" {
		return "", nil
	}
	answer, refused, err := Do([]byte(`{"op":"` + op + `","cursor":"` + cursor + `"}`))
	if refused { // the node is from before cluster version 22, so cursors are plain
		return cursor, err
	}
	return strings.Trim(string(answer), `"`), err
}

//go:wasmimport locus tx_do
func hostTxDo(op unsafe.Pointer, opLen int32, buf unsafe.Pointer, bufLen int32) int64

// Do runs an operation of the import tx_do, and returns the JSON of its result or of its refusal.
func Do(op []byte) (answer []byte, refused bool, err error) {
	o, on := at(op)
	refused = hostTxDo(o, on, nil, 0) < 0 // if the call has failed instead, so does the next import
	answer, _, err = fetch(func(buf unsafe.Pointer, n int32) int64 { return hostTxDo(nil, 0, buf, n) })
	return answer, refused, err
}
