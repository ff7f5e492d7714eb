package tuple

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// ErrMalformed is wrapped by the errors of Unpack.
var ErrMalformed = errors.New("tuple: malformed encoding")

// Unpack decodes a tuple. It accepts only what Pack can produce, and the result shares no memory with b.
func Unpack(b []byte) (Tuple, error) {
	var t Tuple
	var again []byte
	for at := 0; at < len(b); at += len(again) {
		// Encoding the element again gives its length, and rejects all encodings but the canonical one.
		e, ok := decode(b[at], b[at+1:])
		if ok {
			again, ok = appendElement(again[:0], e)
		}
		if !ok || !bytes.HasPrefix(b[at:], again) {
			return nil, fmt.Errorf("%w of element %d at byte %d", ErrMalformed, len(t), at)
		}
		t = append(t, e)
	}
	return t, nil
}

// Cut divides a packed tuple after its first n elements, without decoding them. If b does not begin with n complete
// elements, it returns b, nil and false.
func Cut(b []byte, n int) (first, rest []byte, ok bool) {
	at := 0
	for range n {
		size := elementLen(b[at:])
		if size == 0 || size > len(b)-at {
			return b, nil, false
		}
		at += size
	}
	return b[:at:at], b[at:], true
}

// elementLen returns the length that the element at the start of b has according to its tag or its end mark, or 0.
func elementLen(b []byte) int {
	if len(b) == 0 {
		return 0
	}
	switch tag := b[0]; {
	case tag == tagNil || tag == tagFalse || tag == tagTrue:
		return 1
	case tagZero-8 <= tag && tag <= tagZero+8:
		return 1 + max(int(tag)-tagZero, tagZero-int(tag))
	case tag == tagFloat:
		return 1 + 8
	case tag == tagTime:
		return 1 + 12
	case tag == tagUUID:
		return 1 + 16
	case tag == tagBytes || tag == tagString:
		if end := bytes.Index(b, []byte{0, markEnd}); end >= 0 {
			return end + 2
		}
	}
	return 0
}

// decode returns the element that has the given tag and whose payload begins b.
func decode(tag byte, b []byte) (_ any, ok bool) {
	switch {
	case tag == tagNil:
		return nil, true
	case tag == tagFalse || tag == tagTrue:
		return tag == tagTrue, true
	case tagZero-8 <= tag && tag <= tagZero+8:
		return decodeInteger(int(tag)-tagZero, b)
	case tag == tagFloat && len(b) >= 8:
		u := binary.BigEndian.Uint64(b)
		if u&signBit == 0 {
			return math.Float64frombits(^u), true
		}
		return math.Float64frombits(u ^ signBit), true
	case tag == tagTime && len(b) >= 12:
		return time.Unix(int64(binary.BigEndian.Uint64(b)^signBit), int64(binary.BigEndian.Uint32(b[8:]))).UTC(), true
	case tag == tagUUID && len(b) >= 16:
		return UUID(b), true
	case tag == tagBytes || tag == tagString:
		escaped, _, ok := bytes.Cut(b, []byte{0, markEnd})
		s := append([]byte{}, bytes.ReplaceAll(escaped, []byte{0, markZero}, []byte{0})...)
		if tag == tagString {
			return string(s), ok
		}
		return s, ok
	}
	return nil, false
}

// decodeInteger decodes an integer of |n| bytes that has the sign of n.
func decodeInteger(n int, b []byte) (_ any, ok bool) {
	size := max(n, -n)
	if len(b) < size {
		return nil, false
	}
	var magnitude uint64
	for _, c := range b[:size] {
		if n < 0 {
			c = ^c
		}
		magnitude = magnitude<<8 | uint64(c)
	}
	switch {
	case n < 0:
		return int64(-magnitude), true
	case magnitude > math.MaxInt64:
		return magnitude, true
	}
	return int64(magnitude), true
}
