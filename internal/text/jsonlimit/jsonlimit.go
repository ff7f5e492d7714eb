// Package jsonlimit refuses the JSON of a request before it is decoded, if it is larger than any valid request.
//
// A value of two bytes can take a hundred once it is decoded, so a limit on bytes does not bound the memory of a request.
// The checks read the text in place. They pass a text that is not valid JSON, because its decoder has the better error.
package jsonlimit

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"slices"
)

// Limits on the tokens of a text. Each name, scalar and bracket is one.
const (
	// Operations has room for the keys of 30 reads of 5,000 records.
	Operations = 500_000
	// Params has room for the most parameters that fit into the expressions of a query.
	Params = 100_000
	// Definition has room for a query, and for a table with all its indexes. Checking one takes quadratic time.
	Definition = 10_000
)

// maxString has room for the largest value in base64.
const maxString = 1 << 20

// Check returns an error if a text has more tokens than a limit, or a string of over 1 MiB. It skips the members with the
// opaque names, which the caller must not decode.
func Check(text []byte, limit int, opaque ...string) error {
	if len(text) <= limit {
		return nil
	}

	d := decoderOf(text)
	for range limit {
		token, err := d.ReadToken()
		if err != nil {
			return nil
		}
		if token.Kind() != '"' {
			continue
		}

		content := token.String()
		if len(content) > maxString {
			return fmt.Errorf("the JSON has a string of %d bytes, and the limit is %d", len(content), maxString)
		}
		inside, position := d.StackIndex(d.StackDepth())
		if isName := inside == '{' && position%2 == 1; isName && slices.Contains(opaque, content) {
			_ = d.SkipValue() // the next read fails too
		}
	}
	return fmt.Errorf("the JSON has more than the limit of %d names, values and brackets", limit)
}

// Longer reports whether a text is an array with more elements than a limit.
func Longer(text []byte, limit int) bool {
	if len(text) <= limit {
		return false
	}

	d := decoderOf(text)
	if first, _ := d.ReadToken(); first.Kind() != '[' {
		return false
	}
	for range limit + 1 {
		if d.SkipValue() != nil {
			return false
		}
	}
	return true
}

// decoderOf returns a decoder that accepts what encoding/json does. It reads a bytes.Buffer without copying it.
func decoderOf(text []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}
