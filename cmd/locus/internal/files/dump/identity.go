package dump

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// Identity names the fields that identify a record in its source: _id, or the columns of the primary key.
type Identity []string

// Conflict compares the identities of two records with the same key, given their values. If they differ, as 1 and "1" do,
// it describes both. It returns "" if they are the same, or if a value lacks the fields because no import has written it.
func (id Identity) Conflict(value, other []byte) string {
	a, b := id.describe(value), id.describe(other)
	if a == "" || b == "" || a == b {
		return ""
	}
	return a + " and " + b
}

func (id Identity) describe(value []byte) string {
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) != nil {
		return ""
	}
	var words []string
	for _, name := range id {
		field, ok := fields[name]
		if !ok {
			return ""
		}
		var compact bytes.Buffer
		_ = json.Compact(&compact, field) // it was parsed
		text := compact.String()
		if s, ok := unquote(field); ok { // programs differ in the characters that they escape
			text = fmt.Sprintf("%q", s)
		}
		words = append(words, name+" "+text)
	}
	return strings.Join(words, " with ")
}

// unquote decodes a JSON value if it is a string.
func unquote(value []byte) (s string, ok bool) {
	ok = len(value) > 0 && value[0] == '"' && json.Unmarshal(value, &s) == nil
	return s, ok
}
