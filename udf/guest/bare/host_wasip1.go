//go:build wasip1

package bare

import (
	"context"
	"encoding/binary"
	"errors"
	"time"
	"unsafe"

	"github.com/locuskv/locus/udf/internal/shape"
)

//go:wasmimport locus get
func hostGet(key unsafe.Pointer, keyLen int32, buf unsafe.Pointer, bufLen int32) int64

//go:wasmimport locus get_many
func hostGetMany(keys unsafe.Pointer, keysLen int32, buf unsafe.Pointer, bufLen int32) int64

//go:wasmimport locus scan_open
func hostScanOpen(start unsafe.Pointer, startLen int32, end unsafe.Pointer, endLen int32) int32

//go:wasmimport locus scan_next
func hostScanNext(scan int32, buf unsafe.Pointer, bufLen int32) int64

//go:wasmimport locus scan_close
func hostScanClose(scan int32)

//go:wasmimport locus put
func hostPut(key unsafe.Pointer, keyLen int32, value unsafe.Pointer, valueLen int32, ttlMillis int64) int32

//go:wasmimport locus delete
func hostDelete(key unsafe.Pointer, keyLen int32) int32

//go:wasmimport locus send
func hostSend(keyspace unsafe.Pointer, keyspaceLen int32, key unsafe.Pointer, keyLen int32,
	function unsafe.Pointer, functionLen int32, codec int32, argument unsafe.Pointer, argumentLen int32) int32

//go:wasmimport locus emit
func hostEmit(output unsafe.Pointer, outputLen int32) int32

//go:wasmimport locus error
func hostError(code int64, msg unsafe.Pointer, msgLen int32)

//go:wasmimport locus log
func hostLog(msg unsafe.Pointer, msgLen int32)

//go:wasmimport locus timestamp
func hostTimestamp() int64

//go:wasmimport locus call_id
func hostCallID(buf unsafe.Pointer)

//go:wasmimport locus random
func hostRandom(buf unsafe.Pointer, bufLen int32)

func seedOf(Host) (seed [32]byte) {
	hostRandom(unsafe.Pointer(&seed), int32(len(seed)))
	return seed
}

//go:wasmimport locus key
func hostKey(buf unsafe.Pointer, bufLen int32) int64

// Results of host functions that are not a length.
const (
	answerAbsent = -1
	answerFailed = -2
)

// errHost stands for an error that the host has recorded, and that it ends the call with.
var errHost = errors.New("the host ended the call")

// wasmHost is the Host of a guest that runs as WebAssembly.
type wasmHost struct{}

// scratch is the buffer that the host writes values and keys to. They are copied from it.
var scratch = make([]byte, 4<<10)

// spare is the buffer of the last closed scan, for reuse: most calls have one scan at a time.
var spare []byte

// scanBuffer is the initial size of a scan's buffer. It fits a batch of the usual 64 KiB, with its last record.
const scanBuffer = 96 << 10

func at(b []byte) (unsafe.Pointer, int32) { return unsafe.Pointer(unsafe.SliceData(b)), int32(len(b)) }

func (wasmHost) Get(key []byte) ([]byte, bool, error) {
	k, kn := at(key)
	return fetch(func(buf unsafe.Pointer, n int32) int64 { return hostGet(k, kn, buf, n) })
}

// maxMany is the largest number of keys that the host accepts in one get_many.
const maxMany = 1024

func (wasmHost) GetMany(keys [][]byte) ([][]byte, error) {
	values := make([][]byte, 0, len(keys))
	var packed []byte
	for len(keys) > 0 {
		some := keys[:min(len(keys), maxMany)]
		keys = keys[len(some):]
		packed = packed[:0]
		for _, key := range some {
			packed = binary.LittleEndian.AppendUint32(packed, uint32(len(key)))
			packed = append(packed, key...)
		}
		k, kn := at(packed)
		answer, _, err := fetch(func(buf unsafe.Pointer, n int32) int64 { return hostGetMany(k, kn, buf, n) })
		if err != nil {
			return nil, err
		}
		values = cutValues(values, answer)
	}
	return values, nil
}

// cutValues splits packed keys, or the answer of a get_many into values. A key that does not exist has the value nil.
func cutValues(values [][]byte, answer []byte) [][]byte {
	for len(answer) > 0 {
		n := binary.LittleEndian.Uint32(answer)
		answer = answer[4:]
		if n == 1<<32-1 {
			values = append(values, nil)
			continue
		}
		values = append(values, answer[:n:n])
		answer = answer[n:]
	}
	return values
}

// fetch reads into scratch, which it enlarges to the size that the host asks for, and returns a copy.
func fetch(read func(unsafe.Pointer, int32) int64) ([]byte, bool, error) {
	for {
		n := read(at(scratch))
		switch {
		case n == answerAbsent:
			return nil, false, nil
		case n < 0:
			return nil, false, errHost
		case n > int64(len(scratch)):
			scratch = make([]byte, n)
		default:
			return append(make([]byte, 0, n), scratch[:n]...), true, nil
		}
	}
}

func (wasmHost) OpenScan(span shape.Span) (Cursor, error) {
	s, sn := at(span.Start)
	e, en := at(span.End)
	handle := hostScanOpen(s, sn, e, en)
	if handle < 0 {
		return nil, errHost
	}
	c := &wasmCursor{handle: handle, buf: spare}
	spare = nil
	if c.buf == nil {
		c.buf = make([]byte, scanBuffer)
	}
	return c, nil
}

type wasmCursor struct {
	handle int32
	buf    []byte
}

func (c *wasmCursor) Next() ([]byte, error) {
	for {
		p, size := at(c.buf)
		n := hostScanNext(c.handle, p, size)
		switch {
		case n < 0:
			return nil, errHost
		case n > int64(size):
			c.buf = make([]byte, n)
		default:
			return c.buf[:n], nil
		}
	}
}

func (c *wasmCursor) Close() {
	hostScanClose(c.handle)
	spare, c.buf = c.buf, nil
}

func (wasmHost) Put(key, value []byte, ttl time.Duration) error {
	k, kn := at(key)
	v, vn := at(value)
	return answer(hostPut(k, kn, v, vn, shape.TTLMillis(ttl)))
}

func (wasmHost) Delete(key []byte) error {
	return answer(hostDelete(at(key)))
}

// Send implements shape.Sender.
func (wasmHost) Send(keyspace string, key []byte, function string, codec shape.Codec, argument []byte) error {
	k, kn := at(key)
	a, an := at(argument)
	return answer(hostSend(unsafe.Pointer(unsafe.StringData(keyspace)), int32(len(keyspace)), k, kn,
		unsafe.Pointer(unsafe.StringData(function)), int32(len(function)), int32(codec), a, an))
}

func answer(code int32) error {
	if code < 0 {
		return errHost
	}
	return nil
}

func (wasmHost) Info() (info shape.Info) {
	hostCallID(unsafe.Pointer(&info.ID))
	info.Timestamp = shape.Timestamp(hostTimestamp())
	info.Key, _, _ = fetch(hostKey)
	return info
}

// infoHost is the Host of a call whose export has received its keys or its caller.
type infoHost struct {
	wasmHost
	keys   [][]byte
	caller string
}

func (h *infoHost) Info() shape.Info {
	info := h.wasmHost.Info()
	info.Keys, info.Caller = h.keys, h.caller
	return info
}

// LogIn is Log here, because a guest serves one call at a time.
func LogIn(_ context.Context, msg string) { Log(msg) }

// Log writes a line to the log of the call, which keeps the first 8 and the last 24 lines, of up to 1 KiB each.
func Log(msg string) { hostLog(unsafe.Pointer(unsafe.StringData(msg)), int32(len(msg))) }
