package dump

import (
	"bytes"
	"encoding/json"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// columnType says how the text of a PostgreSQL value is written in JSON. The zero value writes a string.
type columnType struct {
	kind  kind
	array bool // kind is that of the elements
}

type kind int

const (
	textKind kind = iota
	numberKind
	boolKind
	jsonKind
)

// kinds has the types that are not strings, by the first word of their names.
var kinds = map[string]kind{
	"smallint": numberKind, "integer": numberKind, "bigint": numberKind, "numeric": numberKind, "real": numberKind, "double": numberKind,
	"boolean": boolKind, "json": jsonKind, "jsonb": jsonKind,
}

// appendJSON appends a value. One that has no form of its type in JSON, such as NaN, is a string.
func (t columnType) appendJSON(dst, text []byte) []byte {
	if t.array {
		if out, ok := t.kind.appendArray(dst, text); ok {
			return out
		}
		return output.AppendText(dst, text)
	}
	return t.kind.appendJSON(dst, text)
}

func (k kind) appendJSON(dst, text []byte) []byte {
	switch {
	case k == numberKind && isNumber(text):
		return append(dst, text...)
	case k == boolKind && string(text) == "t":
		return append(dst, "true"...)
	case k == boolKind && string(text) == "f":
		return append(dst, "false"...)
	case k == jsonKind:
		if out := bytes.NewBuffer(dst); json.Compact(out, text) == nil {
			return out.Bytes()
		}
	}
	return output.AppendText(dst, text)
}

// appendArray appends an array such as {{1,2},{3,NULL}} or {"a b",c}. It returns false for other texts, including arrays
// with explicit bounds ([0:1]={1,2}), which JSON can't express.
func (k kind) appendArray(dst, text []byte) ([]byte, bool) {
	if !bytes.HasPrefix(text, []byte("{")) {
		return nil, false
	}
	begin := len(dst)
	var element []byte
	for len(text) > 0 {
		n := 1
		switch text[0] {
		case '{':
			dst = append(dst, '[')
		case '}':
			dst = append(dst, ']')
		case ',':
			dst = append(dst, ',')
		case '"':
			for element = element[:0]; n < len(text) && text[n] != '"'; n++ {
				if text[n] == '\\' && n+1 < len(text) {
					n++
				}
				element = append(element, text[n])
			}
			dst, n = k.appendJSON(dst, element), min(n+1, len(text))
		default:
			if n = bytes.IndexAny(text, ",}"); n < 0 {
				return nil, false
			}
			if string(text[:n]) == "NULL" {
				dst = append(dst, "null"...)
			} else {
				dst = k.appendJSON(dst, text[:n])
			}
		}
		text = text[n:]
	}
	return dst, json.Valid(dst[begin:])
}
