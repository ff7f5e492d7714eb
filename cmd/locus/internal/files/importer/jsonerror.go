package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// syntaxError returns the position of the first byte that is not valid JSON. If the text is valid so far but
// incomplete, the error is io.ErrUnexpectedEOF.
func syntaxError(text []byte) (at int, err error) {
	var value json.RawMessage
	err = json.NewDecoder(bytes.NewReader(text)).Decode(&value)
	if e := new(json.SyntaxError); errors.As(err, &e) {
		return max(0, min(int(e.Offset), len(text))-1), err
	}
	return 0, err
}

// isBroken says whether the text is invalid, so that more text can't complete it to an object.
func (r *jsonReader) isBroken() bool {
	_, err := syntaxError(r.window.text())
	return err != nil && !errors.Is(err, io.ErrUnexpectedEOF)
}

// broken returns the error about the next object, with its line and cause.
func (r *jsonReader) broken() error {
	text := r.window.text()
	at, err := syntaxError(text)
	if isComment(text[at:]) {
		err = errors.New(commentCause)
	}
	line, begin := r.window.line(at), r.window.line(0)
	if line != begin {
		return fmt.Errorf("not a JSON object: line %d, in the object that begins in line %d: %w", line, begin, err)
	}
	return fmt.Errorf("not a JSON object: line %d: %w", line, err)
}

// unexpected returns the error about a text that begins no object and does not continue an array.
func (r *jsonReader) unexpected() error {
	text := r.window.text()
	var cause string
	switch c := text[0]; {
	case r.place == atEnd:
		cause = fmt.Sprintf("more follows the object whose field %q holds the records; make them lines: jq -c '.[%[1]q][]' FILE", r.envelope)
	case r.place == afterEnvelope:
		cause = fmt.Sprintf("beside the field %q, which holds the records, the object has others; make the records lines: jq -c '.[%[1]q][]' FILE", r.envelope)
	case isComment(text):
		cause = commentCause
	case c == ',' && r.place == inFile:
		cause = "a ',' separates objects outside an array: put a '[' before the first and a ']' after the last"
	case c == ']' && r.place == afterComma:
		cause = "there is a ',' before the ']'"
	case c == '{' && r.place == afterElement:
		cause = "a ',' is missing before the object"
	case c == '[':
		cause = "an array has no names for its values: write objects, or CSV"
	default:
		cause = fmt.Sprintf("%s is not an object", word(text))
	}
	return fmt.Errorf("not a JSON object: line %d: %s", r.window.line(0), cause)
}

const commentCause = "JSON has no comments"

func isComment(text []byte) bool {
	return bytes.HasPrefix(text, []byte("//")) || bytes.HasPrefix(text, []byte("/*")) || bytes.HasPrefix(text, []byte("#"))
}

// word returns the beginning of a text up to a separator, for an error message.
func word(text []byte) string {
	const most = 30
	if end := bytes.IndexAny(text[:min(len(text), most)], " \t\r\n,:}])"); end > 0 {
		return string(text[:end])
	}
	return string(bytes.ToValidUTF8(text[:min(len(text), most)], nil))
}
