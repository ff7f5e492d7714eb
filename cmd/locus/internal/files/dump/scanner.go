package dump

import (
	"bufio"
	"errors"
	"fmt"
	"io"
)

// scanner splits JSON into values. Unlike json.Decoder it can skip a value that is too long without holding it. It does
// not validate the values that it returns.
type scanner struct {
	in  *bufio.Reader
	buf []byte
}

const readBuffer = 64 << 10

func newScanner(in io.Reader) *scanner { return &scanner{in: bufio.NewReaderSize(in, readBuffer)} }

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

// peek returns the next byte that is not white space, or io.EOF.
func (s *scanner) peek() (byte, error) {
	for {
		c, err := s.in.ReadByte()
		if err != nil {
			return 0, err
		}
		if !isSpace(c) {
			return c, s.in.UnreadByte()
		}
	}
}

// within converts the end of the file to an error, for places where more must follow.
func within(err error) error {
	if errors.Is(err, io.EOF) {
		return errTruncated
	}
	return err
}

// expect consumes a byte that must come next.
func (s *scanner) expect(want byte) error {
	c, err := s.peek()
	if err != nil {
		return within(err)
	}
	if c != want {
		found, _ := s.in.Peek(min(s.in.Buffered(), 20)) // the bytes are buffered
		return fmt.Errorf("expected %q, but found %q: check --format", want, found)
	}
	_, err = s.in.Discard(1)
	return err
}

// more says whether another member of an array or object follows, and consumes the comma before it or the closing bracket.
func (s *scanner) more(first bool, closing byte) (bool, error) {
	c, err := s.peek()
	switch {
	case err != nil:
		return false, within(err)
	case c == closing:
		return false, s.expect(closing)
	case first:
		return true, nil
	}
	return true, s.expect(',')
}

// value returns the next value, which is valid until the next call. Of a value with more than maxRecord bytes it returns the
// beginning, and whole is false.
func (s *scanner) value() (text []byte, whole bool, err error) {
	if _, err := s.peek(); err != nil {
		return nil, false, within(err)
	}
	s.buf, whole = s.buf[:0], true
	var end valueEnd
	for {
		if _, err := s.in.Peek(1); err != nil {
			return nil, false, within(err)
		}
		part, _ := s.in.Peek(s.in.Buffered())
		n, found := end.find(part)
		if whole = whole && len(s.buf)+n <= maxRecord; whole {
			s.buf = append(s.buf, part[:n]...)
		}
		if _, err := s.in.Discard(n); err != nil || found {
			return s.buf, whole, err
		}
	}
}

// valueEnd finds the end of a value that arrives in parts.
type valueEnd struct {
	depth           int
	quoted, escaped bool
}

// find returns how many bytes of a part belong to the value, and whether it ends there.
func (e *valueEnd) find(part []byte) (int, bool) {
	for i, c := range part {
		switch {
		case e.escaped:
			e.escaped = false
		case e.quoted:
			e.quoted, e.escaped = c != '"', c == '\\'
			if !e.quoted && e.depth == 0 {
				return i + 1, true
			}
		case c == '"':
			e.quoted = true
		case c == '{' || c == '[':
			e.depth++
		case e.depth == 0 && (c == ',' || c == '}' || c == ']' || isSpace(c)):
			return i, true
		case c == '}' || c == ']':
			e.depth--
			if e.depth == 0 {
				return i + 1, true
			}
		}
	}
	return len(part), false
}

// objects reads a sequence of objects, or of arrays of objects.
type objects struct {
	*scanner
	inArray bool
}

// next returns the next object as scanner.value does, or io.EOF after the last.
func (o *objects) next() (text []byte, whole bool, err error) {
	for first := false; ; first = o.inArray {
		if o.inArray {
			if o.inArray, err = o.more(first, ']'); err != nil {
				return nil, false, err
			}
		}
		c, err := o.peek()
		switch {
		case err != nil && o.inArray:
			return nil, false, within(err)
		case err != nil:
			return nil, false, err
		case c == '{':
			return o.value()
		case c != '[' || o.inArray:
			return nil, false, o.expect('{')
		}
		if err := o.expect('['); err != nil {
			return nil, false, err
		}
		o.inArray = true
	}
}
