package recordtext

import "github.com/locuskv/locus/internal/hlc"

// Change is the content of a line of "locus watch". Key, Value and Previous are left out of the line if they are nil.
type Change struct {
	Kind                 string
	Name                 string // of the key, as people read it
	Key, Value, Previous []byte
	Timestamp, Expires   hlc.Timestamp
}

// AppendChange appends the line of a change. It has the fields of Append, and "kind" and "previous".
func AppendChange(dst []byte, c Change) []byte {
	dst = AppendJSON(append(dst, `{"kind":`...), c.Kind)
	if c.Key != nil {
		dst = appendKey(append(dst, ','), c.Name, c.Key)
	}
	if c.Value != nil {
		dst = appendValue(dst, "value", c.Value)
	}
	if c.Previous != nil {
		dst = appendValue(dst, "previous", c.Previous)
	}
	return appendTimes(dst, c.Timestamp, c.Expires)
}
