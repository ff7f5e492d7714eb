package udf

import (
	"encoding/base64"
	"strconv"
)

// Change is the argument of a trigger's function: one write of one key. It travels in the JSON codec, with bytes as base64, so
// a trigger's function is an ordinary read-write function whose input has this type.
type Change struct {
	Key []byte `json:"key"`
	// Value is nil for a delete. An empty value is empty and not nil.
	Value   []byte `json:"value"`
	Deleted bool   `json:"deleted,omitempty"`
	// Previous is the value before the change, if the trigger asks for it. It is nil if there was no record.
	Previous []byte `json:"previous"`
	// Timestamp is when the change was written.
	Timestamp Timestamp `json:"timestamp"`
	// Expires is when the value expires; 0 means never. A delete has it only if it removes an expired record.
	Expires Timestamp `json:"expires,omitempty"`
	// Retried says that the change had become a dead task and was retried. Later changes of the key may have been handled since.
	Retried bool `json:"retried,omitempty"`
	// Truncated says that Previous of a retried change is nil because it was not kept: with Value it had more than 512 KiB.
	Truncated bool `json:"truncated,omitempty"`
}

// Expired reports whether the change is the removal of an expired record.
func (c *Change) Expired() bool { return c.Deleted && c.Expires != 0 }

// AppendJSON appends the bytes that encoding/json gives for the change. It allocates only if dst has no room for them.
func (c *Change) AppendJSON(dst []byte) []byte {
	dst = appendBase64(append(dst, `{"key":`...), c.Key)
	dst = appendBase64(append(dst, `,"value":`...), c.Value)
	if c.Deleted {
		dst = append(dst, `,"deleted":true`...)
	}
	dst = appendBase64(append(dst, `,"previous":`...), c.Previous)
	dst = strconv.AppendUint(append(dst, `,"timestamp":`...), uint64(c.Timestamp), 10)
	if c.Expires != 0 {
		dst = strconv.AppendUint(append(dst, `,"expires":`...), uint64(c.Expires), 10)
	}
	if c.Retried {
		dst = append(dst, `,"retried":true`...)
	}
	if c.Truncated {
		dst = append(dst, `,"truncated":true`...)
	}
	return append(dst, '}')
}

// appendBase64 appends bytes as a JSON value: null for nil, and a string otherwise.
func appendBase64(dst, b []byte) []byte {
	if b == nil {
		return append(dst, "null"...)
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
}
