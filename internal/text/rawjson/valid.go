package rawjson

import (
	"bytes"
	"strings"
)

// maxDepth is the limit of encoding/json on nested objects and arrays.
const maxDepth = 10000

// Valid is json.Valid, but several times as fast. It accepts any input. Guests link this package, so it cannot use a
// library for that.
func Valid(text []byte) bool {
	valid, _ := Check(text)
	return valid
}

// Check reports whether a text is valid JSON, and whether it also has no spaces outside its strings. It accepts any
// input. Like encoding/json, it does not check that strings are UTF-8.
func Check(text []byte) (valid, compact bool) {
	c := checker{text: text}
	valid = c.value(0) && c.peek() == 0 && c.at == len(text)
	return valid, valid && !c.spaced
}

// checker is a recursive descent parser that keeps nothing. Its methods consume one part of the grammar, and report
// whether the text has that part.
type checker struct {
	text   []byte
	at     int
	spaced bool
}

// current returns the next byte, or 0 at the end of the text.
func (c *checker) current() byte {
	if c.at < len(c.text) {
		return c.text[c.at]
	}
	return 0
}

// peek is current after any spaces.
func (c *checker) peek() byte {
	for {
		next := c.current()
		if next != ' ' && next != '\n' && next != '\t' && next != '\r' {
			return next
		}
		c.at++
		c.spaced = true
	}
}

// accept consumes the next byte if it is b.
func (c *checker) accept(b byte) bool {
	if c.current() != b {
		return false
	}
	c.at++
	return true
}

func (c *checker) value(depth int) bool {
	switch c.peek() {
	case '"':
		return c.quoted()
	case '{':
		return c.container('}', depth+1)
	case '[':
		return c.container(']', depth+1)
	case 't':
		return c.word("true")
	case 'f':
		return c.word("false")
	case 'n':
		return c.word("null")
	}
	return c.number()
}

// container consumes an object or an array, which ends with the given bracket.
func (c *checker) container(closing byte, depth int) bool {
	if depth > maxDepth {
		return false
	}
	c.at++
	if c.peek() == closing {
		return c.accept(closing)
	}

	for {
		if closing == '}' && !c.name() {
			return false
		}
		if !c.value(depth) {
			return false
		}
		if c.peek() != ',' {
			return c.accept(closing)
		}
		c.at++
	}
}

// name consumes the name of a member, and its colon.
func (c *checker) name() bool {
	return c.peek() == '"' && c.quoted() && c.peek() == ':' && c.accept(':')
}

func (c *checker) quoted() bool {
	text := c.text // this loop sees most of the bytes, so it keeps its state in registers
	for i := c.at + 1; i < len(text) && text[i] >= ' '; i++ {
		switch text[i] {
		case '"':
			c.at = i + 1
			return true
		case '\\':
			n := escapeLen(text[i+1:])
			if n == 0 {
				return false
			}
			i += n
		}
	}
	return false
}

// escapeLen returns the length of the escape sequence that follows a backslash, or 0 if it is invalid.
func escapeLen(rest []byte) int {
	switch {
	case len(rest) > 0 && strings.IndexByte(`"\/bfnrt`, rest[0]) >= 0:
		return 1
	case len(rest) > 4 && rest[0] == 'u' && len(bytes.TrimLeft(rest[1:5], "0123456789abcdefABCDEF")) == 0:
		return 5
	}
	return 0
}

func (c *checker) word(word string) bool {
	start := c.at
	c.at += len(word)
	return c.at <= len(c.text) && string(c.text[start:c.at]) == word
}

func (c *checker) number() bool {
	c.accept('-')
	if !c.accept('0') && !c.digits() {
		return false
	}
	if c.accept('.') && !c.digits() {
		return false
	}
	if !c.accept('e') && !c.accept('E') {
		return true
	}
	if !c.accept('+') {
		c.accept('-')
	}
	return c.digits()
}

// digits consumes one or more digits.
func (c *checker) digits() bool {
	start := c.at
	for c.current()-'0' < 10 {
		c.at++
	}
	return c.at > start
}
