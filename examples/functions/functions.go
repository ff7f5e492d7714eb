// Package functions contains the native functions that the locus binary links: a minimal one, a minimal one that
// writes, and one that emits a stream of outputs. examples/guests/go has the same three as WebAssembly guests.
package functions

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/locuskv/locus/udf"
)

// The error codes of these functions.
const (
	CodeNotANumber = 1 // the key that Counter is called on does not hold a number
	CodeOverflow   = 2 // the result of Counter or Square has more than 64 bits
)

// All returns the functions of this package.
func All() []udf.Function {
	return []udf.Function{
		udf.Pure("square", Square),
		udf.ReadWrite("counter", Counter),
		udf.Map("find", Find, udf.Deterministic()),
	}
}

// maxRoot is the largest number whose square fits into 64 bits.
const maxRoot = 3_037_000_499

// Square returns x times x.
func Square(_ context.Context, x int64) (int64, error) {
	if x > maxRoot || x < -maxRoot {
		return 0, udf.Error(CodeOverflow, "the square has more than 64 bits")
	}
	return x * x, nil
}

// Counter adds n to the number that is stored as decimal text under the call's key, and returns the new number. A key
// that does not exist counts as 0. The key keeps its time to live.
func Counter(_ context.Context, tx udf.Tx, n int64) (int64, error) {
	key := tx.Call().Key
	value, found, err := tx.Get(key)
	if err != nil {
		return 0, err
	}
	var old int64
	if found {
		if old, err = strconv.ParseInt(string(value), 10, 64); err != nil {
			return 0, udf.Error(CodeNotANumber, "the key does not hold a decimal number")
		}
	}
	sum := old + n
	if (sum > old) != (n > 0) {
		return 0, udf.Error(CodeOverflow, "the sum has more than 64 bits")
	}
	return sum, tx.PutTTL(key, strconv.AppendInt(nil, sum, 10), udf.KeepTTL)
}

// Find emits the keys of the records whose values contain a text. A byte of a key that is not UTF-8 is written \xff.
func Find(_ context.Context, text string, b udf.Batch, emit func(string) error) error {
	for key, value := range b.All() {
		if bytes.Contains(value, []byte(text)) {
			if err := emit(keyText(key)); err != nil {
				return err
			}
		}
	}
	return nil
}

// keyText returns a key as text, because JSON carries only texts that are UTF-8. Other bytes become \x and two digits, as
// "locus scan" prints them. So does a backslash that begins such an escape in the key itself: no two keys look alike.
func keyText(key []byte) string {
	if utf8.Valid(key) && !bytes.Contains(key, []byte(`\x`)) {
		return string(key)
	}
	var out []byte
	for len(key) > 0 {
		r, n := utf8.DecodeRune(key)
		if r == utf8.RuneError && n == 1 || beginsEscape(key) {
			out = fmt.Appendf(out, `\x%02x`, key[0])
		} else {
			out = append(out, key[:n]...)
		}
		key = key[n:]
	}
	return string(out)
}

func beginsEscape(b []byte) bool {
	if len(b) < 4 || b[0] != '\\' || b[1] != 'x' {
		return false
	}
	_, err := strconv.ParseUint(string(b[2:4]), 16, 8)
	return err == nil
}
