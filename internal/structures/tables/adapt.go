package tables

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/text/datetime"
	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/tuple"
)

// IsSet reports whether the field has a value other than null in a compact record.
func (f Field) IsSet(record []byte) bool {
	at, err := lookup(record, f.Name)
	return err == nil && at.raw != nil
}

// UniqueValues returns a string for each entry that a record has in a unique index. Two records can be duplicates in an
// index only if they have one of these strings in common.
func (t *Table) UniqueValues(s Spec, record []byte) (values []string) {
	r, err := t.decodeJSON(record)
	if err != nil {
		return nil
	}
	for _, x := range s.Indexes {
		if x.Unique {
			all, _ := t.indexValues(r, &x)
			for _, packed := range all {
				values = append(values, x.Name+string(packed))
			}
		}
	}
	return values
}

// Adapt converts the fields of a compact record to their declared types. It is for records from files without types,
// where "7" may mean 7. It changes neither a valid value nor one that it cannot convert.
func (s Spec) Adapt(record []byte) []byte {
	for _, f := range s.TypedFields() {
		at, _ := lookup(record, f.Name)

		// A cell of a CSV file has an array as a string that contains its JSON.
		quotedArray := f.Array && bytes.HasPrefix(at.raw, []byte(`"[`)) && rawjson.Valid(rawjson.Unquote(at.raw))
		if quotedArray {
			record = Field{}.rewrite(record, at.raw, rawjson.Unquote)
			at, _ = lookup(record, f.Name)
		}
		if at.raw != nil {
			record = f.rewrite(record, at.raw, f.adapt)
		}
	}
	return record
}

// adapt converts one JSON value to the field's type, or returns it unchanged.
func (f Field) adapt(value []byte) []byte {
	if _, err := f.decode(value); err == nil {
		return value
	}

	text, ok := f.textOf(value)
	if !ok {
		return value
	}
	if raw := f.fromText(text); rawjson.Valid(raw) {
		if _, err := f.decode(raw); err == nil {
			return raw
		}
	}
	return value
}

// textOf returns the text of a JSON value that is a scalar, or that stands for one in MongoDB's extended JSON.
func (f Field) textOf(raw []byte) (text string, ok bool) {
	switch {
	case raw[0] != '{' && f.Type == "bytes": // a number or an ObjectId only looks like base64
		return "", false
	case raw[0] == '"':
		return string(rawjson.Unquote(raw)), true
	case raw[0] != '{':
		return string(raw), raw[0] != '[' && string(raw) != "null"
	}

	// Extended JSON wraps a scalar in an object with one member, whose name gives the type.
	wrapper, _ := unmarshal[map[string]json.RawMessage](raw)
	for name, inner := range wrapper {
		switch name {
		case "$oid", "$uuid", "$symbol", "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal":
			text, ok = f.textOf(inner)
		case "$date":
			text, ok = f.textOf(inner)
			if millis, err := strconv.ParseInt(text, 10, 64); err == nil {
				text = time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z")
			}
		case "$binary":
			b, _ := unmarshal[struct{ Base64, SubType string }](inner)
			text = b.Base64
			ok = b.SubType != "" && f.Type == "bytes"

			// The subtype 04 is a UUID. A field of any type but bytes gets its usual text.
			id, _ := base64.StdEncoding.DecodeString(text)
			if !ok && b.SubType == "04" && len(id) == len(tuple.UUID{}) {
				text = tuple.UUID(id).String()
				ok = true
			}
		}
	}
	return text, ok && len(wrapper) == 1
}

// fromText returns the JSON that a text may stand for in a field.
func (f Field) fromText(text string) []byte {
	switch f.Type {
	case "string", "uuid", "bytes":
		return strconv.AppendQuote(nil, text)
	case "integer":
		if whole, fraction, _ := strings.Cut(text, "."); strings.Trim(fraction, "0") == "" {
			return []byte(whole)
		}
	case "bool":
		if b, err := strconv.ParseBool(text); err == nil {
			return strconv.AppendBool(nil, b)
		}
	case "time":
		if t, ok := parseTime(text); ok {
			raw, _ := t.MarshalJSON()
			return raw
		}
	}
	return []byte(text)
}

// parseTime reads a time that is to be stored or looked up. It refuses a number such as 2026010215, which can be a date
// with an hour as well as a Unix time of the 2030s.
func parseTime(text string) (time.Time, bool) {
	hour, err := time.Parse("2006010215", text)
	if err == nil && datetime.Plausible(hour) {
		return time.Time{}, false
	}
	return new(datetime.Parser).Parse(text)
}
