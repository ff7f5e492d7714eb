package rawjson

import (
	"bytes"
	"math"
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
	end := c.value(0, 0)
	valid = end != invalid && c.space(end) == len(text)
	return valid, valid && !c.spaced
}

// checker is a recursive descent parser that keeps nothing. Its methods get the offset at which a part of the grammar
// begins, and return the offset after it, or invalid.
type checker struct {
	text   []byte
	spaced bool
}

// invalid is the offset of an error. The text has no byte there, so each method passes it on.
const invalid = math.MaxInt

// at returns the byte at an offset, or 0 if there is none.
func (c *checker) at(i int) byte {
	if uint(i) < uint(len(c.text)) {
		return c.text[i]
	}
	return 0
}

func (c *checker) space(i int) int {
	for ; isSpace[c.at(i)]; i++ {
		c.spaced = true
	}
	return i
}

var isSpace = [256]bool{' ': true, '\n': true, '\t': true, '\r': true}

// expect passes any spaces and the byte b.
func (c *checker) expect(i int, b byte) int {
	i = c.space(i)
	if c.at(i) != b {
		return invalid
	}
	return i + 1
}

func (c *checker) value(i, depth int) int {
	i = c.space(i)
	switch c.at(i) {
	case '"':
		return c.restOfString(i + 1)
	case '{':
		return c.restOfContainer(i+1, '}', depth+1)
	case '[':
		return c.restOfContainer(i+1, ']', depth+1)
	case 't':
		return c.word(i, "true")
	case 'f':
		return c.word(i, "false")
	case 'n':
		return c.word(i, "null")
	}
	return c.number(i)
}

// restOfContainer passes an object or an array up to the given closing bracket.
func (c *checker) restOfContainer(i int, closing byte, depth int) int {
	if depth > maxDepth {
		return invalid
	}
	if end := c.expect(i, closing); end != invalid {
		return end
	}

	for {
		if closing == '}' {
			i = c.restOfString(c.expect(i, '"'))
			i = c.expect(i, ':')
		}
		i = c.space(c.value(i, depth))
		if c.at(i) != ',' {
			return c.expect(i, closing)
		}
		i++
	}
}

func (c *checker) restOfString(i int) int {
	text := c.text
	for ; i < len(text) && text[i] >= ' '; i++ {
		switch text[i] {
		case '"':
			return i + 1
		case '\\':
			n := escapeLen(text[i+1:])
			if n == 0 {
				return invalid
			}
			i += n
		}
	}
	return invalid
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

func (c *checker) word(i int, word string) int {
	if !bytes.HasPrefix(c.text[i:], []byte(word)) {
		return invalid
	}
	return i + len(word)
}

func (c *checker) number(i int) int {
	if c.at(i) == '-' {
		i++
	}
	if c.at(i) == '0' {
		i++
	} else {
		i = c.digits(i)
	}

	if c.at(i) == '.' {
		i = c.digits(i + 1)
	}
	if c.at(i) == 'e' || c.at(i) == 'E' {
		i++
		if c.at(i) == '+' || c.at(i) == '-' {
			i++
		}
		i = c.digits(i)
	}
	return i
}

// digits passes one or more digits.
func (c *checker) digits(start int) int {
	i := start
	for c.at(i)-'0' < 10 {
		i++
	}
	if i == start {
		return invalid
	}
	return i
}
