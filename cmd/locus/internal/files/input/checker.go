package input

import (
	"bytes"
	"io"
	"unicode/utf8"
)

// replacement is what golang.org/x/text writes for bytes that it can't decode. No legacy encoding has this character.
const replacement = "\ufffd"

// checker passes a text through as long as it is valid UTF-8, and then fails with an EncodingError.
type checker struct {
	in       io.Reader
	encoding *encoding
	buf      []byte
	// buf[given:checked] can be returned by Read. buf[checked:read] ends within a character.
	given, checked, read int
	err                  error
	offset               int64 // offset of buf[0] in the text
	ends, returns        int64 // number of "\n" and "\r" before buf[0]
}

func newChecker(in io.Reader, e *encoding) *checker {
	return &checker{in: in, encoding: e, buf: make([]byte, 2*readBuffer)}
}

func (c *checker) Read(p []byte) (int, error) {
	for c.given == c.checked {
		if c.err != nil {
			return 0, c.err
		}
		c.fill()
	}
	n := copy(p, c.buf[c.given:c.checked])
	c.given += n
	return n, nil
}

// fill reads and checks the next part.
func (c *checker) fill() {
	done := c.buf[:c.checked]
	c.offset += int64(len(done))
	c.ends += int64(bytes.Count(done, []byte{'\n'}))
	c.returns += int64(bytes.Count(done, []byte{'\r'}))
	c.read = copy(c.buf, c.buf[c.checked:c.read])
	c.given, c.checked = 0, 0
	n, err := c.in.Read(c.buf[c.read:])
	c.read += n
	c.err = err
	b := c.buf[:c.read]
	if err == nil {
		b = b[:len(b)-cutOff(b)]
	}
	c.checked = c.valid(b)
	if c.checked < len(b) {
		c.err = c.explain()
	}
}

// valid returns the length of the valid beginning of b.
func (c *checker) valid(b []byte) int {
	if c.encoding.replaces {
		if i := bytes.Index(b, []byte(replacement)); i >= 0 {
			return i
		}
		return len(b)
	}
	if utf8.Valid(b) {
		return len(b)
	}
	i := 0
	for {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n <= 1 {
			return i
		}
		i += n
	}
}

// cutOff returns the number of bytes at the end of b that are the beginning of a character.
func cutOff(b []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(b); n++ {
		if last := b[len(b)-n:]; utf8.RuneStart(last[0]) {
			if utf8.FullRune(last) {
				return 0
			}
			return n
		}
	}
	return 0
}

// explain returns the error about the first invalid byte.
func (c *checker) explain() error {
	before := c.buf[:c.checked]
	ends := c.ends + int64(bytes.Count(before, []byte{'\n'}))
	if ends == 0 {
		ends = c.returns + int64(bytes.Count(before, []byte{'\r'}))
	}
	e := &EncodingError{Line: ends + 1, Offset: c.offset + int64(c.checked), Encoding: c.encoding.name}
	if c.encoding == &plain {
		e.Bytes = bytes.Clone(c.buf[c.checked : c.checked+1])
		e.Word = wordAt(c.buf[:c.read], c.checked)
	}
	return e
}

// CheckLine returns an EncodingError if the line with a number is not valid UTF-8. Its offset is that in the line.
func CheckLine(line []byte, number int64) error {
	c := checker{encoding: &plain}
	if at := c.valid(line); at < len(line) {
		return &EncodingError{Line: number, Offset: int64(at), Bytes: []byte{line[at]}, Encoding: plain.name, Word: wordAt(line, at)}
	}
	return nil
}

// wordAt returns a copy of the word that contains text[at], or of its part near that byte if it is long.
func wordAt(text []byte, at int) []byte {
	const reach, separators = 12, "\r\n\t ,;\""
	from, to := max(at-reach, bytes.LastIndexAny(text[:at], separators)+1), min(at+reach, len(text))
	if n := bytes.IndexAny(text[at:to], separators); n >= 0 {
		to = at + n
	}
	return bytes.Clone(text[from:to])
}
