package redis

import (
	"strconv"
	"strings"
)

// Answer collects the answers to commands, in Redis's protocol (RESP).
type Answer struct {
	Bytes []byte
	// V3 says whether the client has asked for version 3 of the protocol, which has more types.
	V3 bool
}

// Error is the error that a client gets: a word in capitals, by which programs tell errors apart, and a text.
type Error string

func (e Error) Error() string { return string(e) }

var lineEnds = strings.NewReplacer("\r", " ", "\n", " ")

func (a *Answer) line(kind byte, text string) {
	a.Bytes = append(append(append(a.Bytes, kind), text...), '\r', '\n')
}

func (a *Answer) number(kind byte, n int64) {
	a.Bytes = append(strconv.AppendInt(append(a.Bytes, kind), n, 10), '\r', '\n')
}

// Status adds a constant text, such as OK.
func (a *Answer) Status(s string) { a.line('+', s) }

// Fail adds an error.
func (a *Answer) Fail(e Error) { a.line('-', lineEnds.Replace(string(e))) }

// Int adds an integer.
func (a *Answer) Int(n int64) { a.number(':', n) }

// Bulk adds a value of any bytes.
func (a *Answer) Bulk(value []byte) {
	a.number('$', int64(len(value)))
	a.Bytes = append(append(a.Bytes, value...), '\r', '\n')
}

// Text is Bulk for a string.
func (a *Answer) Text(s string) { a.Bulk([]byte(s)) }

// Null says that there is no value.
func (a *Answer) Null() { a.null("$-1\r\n") }

// NullArray says that there is no array.
func (a *Answer) NullArray() { a.null("*-1\r\n") }

func (a *Answer) null(v2 string) {
	if a.V3 {
		v2 = "_\r\n"
	}
	a.Bytes = append(a.Bytes, v2...)
}

// Array begins an array, whose n elements follow.
func (a *Answer) Array(n int) { a.number('*', int64(n)) }

// Map begins a map with n keys. Each is followed by its value.
func (a *Answer) Map(n int) {
	if a.V3 {
		a.number('%', int64(n))
		return
	}
	a.Array(2 * n)
}

// bool adds 1 or 0, as Redis's commands on strings do.
func (a *Answer) bool(is bool) {
	if is {
		a.Int(1)
		return
	}
	a.Int(0)
}

// value adds a value that may be missing.
func (a *Answer) value(value []byte, found bool) {
	if !found {
		a.Null()
		return
	}
	a.Bulk(value)
}
