package sink

import (
	"encoding/hex"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// Format writes changes as lines of JSON, as "locus watch" prints them and webhooks get them:
//
//	{"kind":"put","key":"a","value":"2","previous":"1","timestamp":"1767225600000.00001"}
//	{"kind":"delete","key":"a","timestamp":"1767225600020.00000"}
//	{"kind":"resolved","timestamp":"1767225601000.00000"}
//
// Bytes that are not text are in "key_base64", "value_base64" and "previous_base64", as in a scan. Timestamps have 19
// characters until the year 2286, so they compare as strings.
type Format struct {
	// HexKeys writes "key" in hexadecimal.
	HexKeys bool
	// TupleKeys adds "key_tuple" if the key is a packed tuple, in the form that tuple.Parse reads.
	TupleKeys bool
}

// Append appends the line of a change.
func (f Format) Append(dst []byte, c client.Change) []byte {
	name := recordtext.Printable
	if f.HexKeys {
		name = hex.EncodeToString
	}
	return recordtext.AppendChange(dst, recordtext.Change{
		Kind: c.Kind.String(), Name: name(c.Key), Key: c.Key, Value: c.Value, Previous: c.Previous,
		Timestamp: hlc.Timestamp(c.Timestamp), Expires: hlc.Timestamp(c.Expires), Tuple: f.TupleKeys,
	})
}
