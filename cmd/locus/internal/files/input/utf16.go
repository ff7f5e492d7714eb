package input

import (
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// broken is written instead of half a surrogate pair, or half a character at the end. UTF-8 has no such byte, so the
// checker refuses it.
const broken = 0xff

// utf16Reader converts UTF-16 to UTF-8. The decoder of golang.org/x/text would replace invalid input silently.
type utf16Reader struct {
	in    io.Reader
	order binary.ByteOrder
	buf   []byte
	left  int    // number of bytes at the beginning of buf that are half a character
	out   []byte // decoded
	given int    // number of bytes of out that Read has returned
	err   error
}

func newUTF16(in io.Reader, order binary.ByteOrder) *utf16Reader {
	return &utf16Reader{in: in, order: order, buf: make([]byte, readBuffer)}
}

func (r *utf16Reader) Read(p []byte) (int, error) {
	for r.given == len(r.out) {
		if r.err != nil {
			return 0, r.err
		}
		r.fill()
	}
	n := copy(p, r.out[r.given:])
	r.given += n
	return n, nil
}

func (r *utf16Reader) fill() {
	n, err := r.in.Read(r.buf[r.left:])
	b := r.buf[:r.left+n]
	r.out = r.out[:0]
	r.given = 0
	r.err = err
	r.left = copy(r.buf, b[r.decode(b):])
	if r.left > 0 && errors.Is(err, io.EOF) {
		r.out = append(r.out, broken)
	}
}

// decode appends whole characters to out and returns the number of bytes that they had.
func (r *utf16Reader) decode(b []byte) int {
	i := 0
	for ; i+1 < len(b); i += 2 {
		c := rune(r.order.Uint16(b[i:]))
		switch {
		case c < utf8.RuneSelf:
			r.out = append(r.out, byte(c))
		case !utf16.IsSurrogate(c):
			r.out = utf8.AppendRune(r.out, c)
		case i+3 >= len(b):
			return i
		default:
			both := utf16.DecodeRune(c, rune(r.order.Uint16(b[i+2:])))
			if both == utf8.RuneError {
				r.out = append(r.out, broken)
				continue
			}
			r.out = utf8.AppendRune(r.out, both)
			i += 2
		}
	}
	return i
}
