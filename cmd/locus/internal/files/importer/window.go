package importer

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/dustin/go-humanize/english"
)

// window is the part of a text that is in memory: one record, and what has been read after it.
type window struct {
	in      io.Reader
	buf     []byte
	at, end int // buf[at:end] has been read and not used
	err     error

	ends, returns int64 // number of "\n" and "\r" before at
}

// errTooLong says that a record exceeds its maximum length.
var errTooLong = errors.New("the record is too long")

func newWindow(in io.Reader) *window { return &window{in: in, buf: make([]byte, 128<<10)} }

// text returns what has been read and not used. It is valid until the next call of more.
func (w *window) text() []byte { return w.buf[w.at:w.end] }

// more reads more of the text. It fails with errTooLong if limit bytes are unused already, and otherwise with the
// reader's error.
func (w *window) more(limit int) error {
	if w.err != nil {
		return w.err
	}
	if w.end-w.at >= limit {
		return errTooLong
	}
	if w.end == len(w.buf) {
		into := w.buf
		if w.end-w.at > len(w.buf)/2 {
			into = make([]byte, 2*len(w.buf))
		}
		w.end = copy(into, w.text())
		w.buf, w.at = into, 0
	}
	n, err := w.in.Read(w.buf[w.end:])
	w.end += n
	w.err = err
	if errors.Is(err, io.EOF) {
		w.end = w.at + len(withoutDOSEnd(w.text()))
	}
	if n == 0 {
		return err
	}
	return nil
}

// skip skips lines, however long they are. end is the byte that ends them.
func (w *window) skip(lines int64, end byte) error {
	for n := int64(0); n < lines; {
		text := w.text()
		if at := bytes.IndexByte(text, end); at >= 0 {
			w.use(at + 1)
			n++
			continue
		}
		w.use(len(text))
		if err := w.more(maxLine); errors.Is(err, io.EOF) {
			if len(text) > 0 { // the last line has no end
				n++
			}
			if n == 0 || n == lines {
				return nil
			}
			return errBeyond(lines, n)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// errBeyond returns the error about a file with fewer lines than the user wants to skip.
func errBeyond(skip, lines int64) error {
	return fmt.Errorf("--skip %d: the file has %d %s", skip, lines, english.PluralWord(int(lines), "line", ""))
}

// dosEnd is written at the end of a text by programs of the time of DOS, sometimes repeatedly.
const dosEnd = "\x1a"

// withoutDOSEnd returns what is left of the end of a text.
func withoutDOSEnd(text []byte) []byte { return bytes.TrimRight(text, dosEnd) }

// use marks the next n bytes as used.
func (w *window) use(n int) {
	used := w.buf[w.at : w.at+n]
	w.ends += int64(bytes.Count(used, []byte{'\n'}))
	w.returns += int64(bytes.Count(used, []byte{'\r'}))
	w.at += n
}

// line returns the number of the line that contains the byte at offset n, counted from 1.
func (w *window) line(n int) int64 {
	before := w.buf[w.at : w.at+n]
	if ends := w.ends + int64(bytes.Count(before, []byte{'\n'})); ends > 0 {
		return ends + 1
	}
	return w.returns + int64(bytes.Count(before, []byte{'\r'})) + 1
}
