package rows

import (
	"encoding/binary"
	"math"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Decoder turns column batches into slices of Row. It is safe for concurrent use.
type Decoder[Row any] struct {
	// Columns are the columns that a batch must have.
	Columns []shape.Column
	fields  []field
	buffers sync.Pool // of *buffer[Row]
}

type buffer[Row any] struct {
	batch
	rows []Row
}

// NewDecoder returns the decoder for a struct type. If the type is not supported, the error names the field, and the
// decoder must not decode anything.
func NewDecoder[Row any]() (*Decoder[Row], error) {
	columns, fields, err := plan(reflect.TypeFor[Row]())
	if err != nil {
		return &Decoder[Row]{}, err
	}
	return &Decoder[Row]{Columns: columns, fields: fields}, nil
}

// Decode calls use with the rows of a batch. The slice is reused after use returns, but nothing that a row refers to is.
func (d *Decoder[Row]) Decode(data []byte, log func(string), use func([]Row) error) error {
	b, ok := d.buffers.Get().(*buffer[Row])
	if !ok {
		b = new(buffer[Row])
	}
	b.data = data
	b.log = log
	b.n = int(binary.LittleEndian.Uint32(data))
	b.rows = slices.Grow(b.rows[:0], b.n)[:b.n]
	finishCollection(b.n)
	if b.n > 0 {
		b.fill(d.fields, unsafe.Pointer(&b.rows[0]), unsafe.Sizeof(b.rows[0]))
	}
	err := use(slices.Clip(b.rows))
	clear(b.rows)
	b.data, b.log = nil, nil
	d.buffers.Put(b)
	return err
}

// rowsSinceIdle is used only in guests, which have one thread.
var rowsSinceIdle int

// finishCollection lets a guest's garbage collector complete its cycle, every few thousand rows. Nothing preempts a guest,
// so a cycle otherwise advances only with allocations, and until it ends, write barriers make each row eight times as
// expensive. A sleep runs the collector's idle worker, and takes no real time in a guest.
func finishCollection(rows int) {
	if runtime.GOARCH != "wasm" {
		return
	}
	if rowsSinceIdle += rows; rowsSinceIdle >= 4096 {
		rowsSinceIdle = 0
		time.Sleep(100 * time.Microsecond)
	}
}

// batch is a column batch of n rows.
type batch struct {
	data    []byte
	n       int
	strings []string // scratch space for a dictionary
	log     func(string)
}

func (b *batch) header(column, at int) int {
	return int(binary.LittleEndian.Uint32(b.data[shape.BatchHeaderLen+column*shape.ColumnHeaderLen+at:]))
}

// array returns the n elements whose offset is in a field of a column's header.
func array[T byte | [4]byte | [8]byte](b *batch, column, at, n int) []T {
	data := b.data[b.header(column, at):][:n*int(unsafe.Sizeof(*new(T)))]
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(data))), n)
}

// fill sets the fields of b.n zeroed values, which begin at first and are stride bytes apart.
func (b *batch) fill(fields []field, first unsafe.Pointer, stride uintptr) {
	for i := range fields {
		f := &fields[i]
		to := unsafe.Add(first, f.offset)
		switch {
		case f.slab != nil:
			b.fillPointers(f, to, stride)
		case f.source == shape.TypeJSON:
			b.fillJSON(f, to, stride)
		case f.source.HasDictionary():
			storeStrings(b.dictionary(f.column), array[[4]byte](b, f.column, shape.ValuesAt, b.n), to, stride)
		default:
			b.fillNumbers(f, to, stride)
		}
	}
}

func (b *batch) fillNumbers(f *field, to unsafe.Pointer, stride uintptr) {
	values := array[[8]byte](b, f.column, shape.ValuesAt, b.n)
	switch size := f.typ.Size(); {
	case f.source == shape.TypeF32:
		for i := range values {
			*(*float32)(unsafe.Add(to, uintptr(i)*stride)) = float32(math.Float64frombits(load64(&values[i])))
		}
	case size == 8:
		storeBits[uint64](values, to, stride)
	case size == 4:
		storeBits[uint32](values, to, stride)
	case size == 2:
		storeBits[uint16](values, to, stride)
	default:
		storeBits[uint8](values, to, stride)
	}
}

// storeBits stores the low bits of each value. It is unrolled, because in WebAssembly each iteration of a Go loop jumps
// through a table and checks the fuel.
func storeBits[T uint8 | uint16 | uint32 | uint64](values [][8]byte, to unsafe.Pointer, stride uintptr) {
	at := uintptr(0)
	for ; len(values) > 4; values, at = values[4:], at+4*stride {
		a, b, c, d := pointers[T](unsafe.Add(to, at), stride)
		*a = T(load64(&values[0]))
		*b = T(load64(&values[1]))
		*c = T(load64(&values[2]))
		*d = T(load64(&values[3]))
	}
	for i := range values {
		*(*T)(unsafe.Add(to, at+uintptr(i)*stride)) = T(load64(&values[i]))
	}
}

// storeStrings is unrolled like storeBits.
func storeStrings(dictionary []string, codes [][4]byte, to unsafe.Pointer, stride uintptr) {
	at := uintptr(0)
	for ; len(codes) > 4; codes, at = codes[4:], at+4*stride {
		a, b, c, d := pointers[string](unsafe.Add(to, at), stride)
		*a, *b = dictionary[load32(&codes[0])], dictionary[load32(&codes[1])]
		*c, *d = dictionary[load32(&codes[2])], dictionary[load32(&codes[3])]
	}
	for i := range codes {
		*(*string)(unsafe.Add(to, at+uintptr(i)*stride)) = dictionary[load32(&codes[i])]
	}
}

// chunkBytes is how many bytes of short strings share an allocation. A string that a function keeps also keeps its
// neighbours alive, so one allocation for the whole dictionary could exhaust a guest's memory.
const chunkBytes = 128

// dictionary returns copies of the entries of a column. The slice is valid until the next call.
func (b *batch) dictionary(column int) []string {
	n := b.header(column, shape.EntriesAt)
	offsets := array[[4]byte](b, column, shape.DictionaryAt, n+1)
	b.strings = slices.Grow(b.strings[:0], n)[:n]
	chunk, last := "", load32(&offsets[n])
	for i := range b.strings {
		start, end := load32(&offsets[i]), load32(&offsets[i+1])
		if int(end-start) > len(chunk) {
			chunk = string(b.data[start:max(end, min(start+chunkBytes, last))])
		}
		b.strings[i], chunk = chunk[:end-start], chunk[end-start:]
	}
	return b.strings
}

// fillPointers allocates the values of all rows at once, and points to those that are present.
func (b *batch) fillPointers(f *field, to unsafe.Pointer, stride uintptr) {
	slab, size := reflect.MakeSlice(f.slab, b.n, b.n).UnsafePointer(), f.typ.Elem().Size()
	b.fill(f.target, slab, size)
	storePointers(array[byte](b, f.column, shape.StatesAt, b.n), slab, size, to, stride)
}

// storePointers is unrolled like storeBits, for rows that all have a value.
func storePointers(states []byte, slab unsafe.Pointer, size uintptr, to unsafe.Pointer, stride uintptr) {
	for i := uintptr(0); i < uintptr(len(states)); i++ {
		for ; i+4 < uintptr(len(states)) && load32((*[4]byte)(unsafe.Pointer(&states[i]))) == 0x01010101*shape.StatePresent; i += 4 {
			row, value := unsafe.Add(to, i*stride), unsafe.Add(slab, i*size)
			a, b, c, d := pointers[unsafe.Pointer](row, stride)
			*a = value
			*b = unsafe.Add(value, size)
			*c = unsafe.Add(value, 2*size)
			*d = unsafe.Add(value, 3*size)
		}
		if states[i] == shape.StatePresent {
			*(*unsafe.Pointer)(unsafe.Add(to, i*stride)) = unsafe.Add(slab, i*size)
		}
	}
}

// pointers returns the addresses of a field in four consecutive rows.
func pointers[T any](first unsafe.Pointer, stride uintptr) (a, b, c, d *T) {
	return (*T)(first), (*T)(unsafe.Add(first, stride)), (*T)(unsafe.Add(first, 2*stride)), (*T)(unsafe.Add(first, 3*stride))
}

// fillJSON decodes a field that has no column type of its own. A value that does not fit is treated as missing.
func (b *batch) fillJSON(f *field, to unsafe.Pointer, stride uintptr) {
	offsets := array[[4]byte](b, f.column, shape.DictionaryAt, b.header(f.column, shape.EntriesAt)+1)
	codes := array[[4]byte](b, f.column, shape.ValuesAt, b.n)
	for i := range codes {
		code := load32(&codes[i])
		if text := b.data[load32(&offsets[code]):load32(&offsets[code+1])]; len(text) > 0 {
			v := reflect.NewAt(f.typ, unsafe.Add(to, uintptr(i)*stride))
			if err := exactjson.Unmarshal(text, v.Interface()); err != nil {
				b.log(shape.Undecodable + err.Error())
				v.Elem().SetZero()
			}
		}
	}
}

func load64(p *[8]byte) uint64 { return binary.LittleEndian.Uint64(p[:]) }
func load32(p *[4]byte) uint32 { return binary.LittleEndian.Uint32(p[:]) }
