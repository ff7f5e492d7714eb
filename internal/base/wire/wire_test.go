package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"testing"
)

var errMalformed = errors.New("malformed")

// sample has one field of each kind.
func sample() []byte {
	b := binary.AppendVarint(binary.AppendUvarint([]byte{7}, math.MaxUint64), math.MinInt64)
	b = binary.LittleEndian.AppendUint64(binary.BigEndian.AppendUint64(b, 0x0102), 0x0304)
	return append(AppendBytes(b, "text"), 2, 'a', 'b')
}

func readSample(r *Reader) bool {
	return r.Byte() == 7 && r.Uvarint() == math.MaxUint64 && r.Varint() == math.MinInt64 && r.Uint64() == 0x0102 &&
		r.LittleUint64() == 0x0304 && string(r.Bytes()) == "text" && r.Count(1) == 2 && string(r.Take(2)) == "ab"
}

func TestReaderReadsAllFieldsAndRefusesEveryPrefix(t *testing.T) {
	b := sample()
	if r := NewReader(b, errMalformed); !readSample(&r) || !r.Done() || r.Err() != nil || r.Offset() != len(b) {
		t.Errorf("the sample ended at %d of %d with %v", r.Offset(), len(b), r.Err())
	}
	if r := NewReader(append(b, 9), errMalformed); !readSample(&r) || r.Done() || !bytes.Equal(r.Rest(), []byte{9}) {
		t.Errorf("the rest is %x", r.Rest())
	}
	for n := range b {
		if r := NewReader(b[:n], errMalformed); readSample(&r) || r.Done() || r.Err() != errMalformed {
			t.Errorf("%d bytes gave %v", n, r.Err())
		}
	}
}

func TestReaderKeepsTheFirstError(t *testing.T) {
	first := errors.New("first")
	r := NewReader(sample(), errMalformed)
	r.Byte()
	r.FailWith(first)
	r.FailWith(errors.New("second"))
	if r.Byte() != 0 || r.Uvarint() != 0 || r.Uint64() != 0 || r.Count(1) != 0 || r.Bytes() != nil || r.Len() != 0 {
		t.Error("there are values after an error")
	}
	if r.Err() != first || r.Offset() != 1 {
		t.Errorf("got %v at %d", r.Err(), r.Offset())
	}
}

func TestAppendingToAFieldLeavesTheNextOne(t *testing.T) {
	r := NewReader([]byte{1, 'a', 'b'}, errMalformed)
	if field := append(r.Bytes(), 'x'); string(field) != "ax" || r.Byte() != 'b' {
		t.Error("the next field was overwritten")
	}
}

// FuzzReader reads the fields that steps names, and checks that the reader stays inside its buffer.
func FuzzReader(f *testing.F) {
	f.Add([]byte{0, 1, 1, 2, 2, 3, 4}, sample())
	f.Add([]byte{3}, binary.AppendUvarint(nil, math.MaxUint64))
	f.Add([]byte{4}, binary.AppendUvarint(nil, math.MaxUint64))
	f.Add([]byte{1, 0}, bytes.Repeat([]byte{0xff}, 11))
	f.Fuzz(func(t *testing.T, steps, b []byte) {
		r := NewReader(b, errMalformed)
		for _, step := range steps {
			switch step % 5 {
			case 0:
				r.Byte()
			case 1:
				r.Varint()
			case 2:
				r.Uint64()
			case 3:
				r.Bytes()
			case 4:
				if n := r.Count(2); n < 0 || 2*n > r.Len() {
					t.Fatalf("%d items in %d bytes", n, r.Len())
				}
			}
			if r.Failed() && r.Len() != 0 || !r.Failed() && r.Offset()+r.Len() != len(b) {
				t.Fatalf("%d bytes are read and %d are left of %d, with %v", r.Offset(), r.Len(), len(b), r.Err())
			}
		}
	})
}
