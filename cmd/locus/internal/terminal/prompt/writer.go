package prompt

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Writer writes text to a terminal. It replaces control characters other than line ends and tabs, and bytes that are
// not UTF-8, by Go's escapes, so that the text can't control the terminal.
//
// It is safe for concurrent use. Writes after End fail, because an interrupted command may still be writing.
type Writer struct {
	mu   sync.Mutex
	w    io.Writer
	rest []byte // the beginning of an incomplete character
	last byte   // the last byte that was written
	end  bool
}

// NewWriter makes a Writer in front of w.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w, last: '\n'} }

// Write always uses all of p.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.end {
		return 0, io.ErrClosedPipe
	}
	in := append(w.rest, p...)
	whole := len(in)
	for i := max(0, whole-utf8.UTFMax+1); i < whole; i++ {
		if utf8.RuneStart(in[i]) && !utf8.FullRune(in[i:]) {
			whole = i
		}
	}
	w.rest = bytes.Clone(in[whole:])
	return len(p), w.write(Text(in[:whole]))
}

// End writes the rest of an incomplete character, and a line end if the text has none, so that the prompt begins on a
// new line.
func (w *Writer) End() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	rest := Text(w.rest)
	w.rest, w.end = nil, true
	if err := w.write(rest); err != nil || w.last == '\n' {
		return err
	}
	return w.write([]byte("\n"))
}

func (w *Writer) write(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	w.last = p[len(p)-1]
	_, err := w.w.Write(p)
	return err
}

// Text returns b as Writer writes it.
func Text(b []byte) []byte {
	out := b[:0:0]
	for i, size := 0, 0; i < len(b); i += size {
		var r rune
		r, size = utf8.DecodeRune(b[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			out = fmt.Appendf(out, `\x%02x`, b[i])
		case unicode.IsControl(r) && r != '\n' && r != '\t':
			out = fmt.Appendf(out, `\x%02x`, r)
		default:
			out = append(out, b[i:i+size]...)
		}
	}
	return out
}
