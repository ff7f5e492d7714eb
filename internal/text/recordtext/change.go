package recordtext

import (
	"unicode/utf8"

	"github.com/locuskv/locus/internal/hlc"
)

// Change is the content of a line of "locus watch". Key, Value and Previous are left out of the line if they are nil.
type Change struct {
	Kind                 string
	Name                 string // of the key, as people read it
	Key, Value, Previous []byte
	Timestamp, Expires   hlc.Timestamp
	Tuple                bool // add "key_tuple" if the key is a tuple
}

// AppendChange appends the line of a change. It has the fields of Append, and "kind" and "previous". Unlike there, text is
// never written as base64: a short JSON value has many quotes, and receivers expect it in "value".
func AppendChange(dst []byte, c Change) []byte {
	dst = AppendJSON(append(dst, `{"kind":`...), c.Kind)
	if c.Key != nil {
		dst = appendKey(append(dst, ','), c.Name, c.Key)
	}
	if c.Tuple {
		dst = appendTuple(dst, c.Key)
	}
	if c.Value != nil {
		dst = appendField(dst, "value", c.Value)
	}
	if c.Previous != nil {
		dst = appendField(dst, "previous", c.Previous)
	}
	return appendTimes(dst, c.Timestamp, c.Expires)
}

func appendField(dst []byte, name string, value []byte) []byte {
	dst = append(append(dst, `,"`...), name...)
	if utf8.Valid(value) {
		return AppendJSON(append(dst, `":`...), value)
	}
	return appendBase64(append(dst, `_base64":`...), value)
}
