package tables

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Adapt returns a compact record in which the fields of the key and of the indexes have their types, as far as a file
// without types can have meant that. It changes no valid value, and leaves those that it cannot convert.
func (s Spec) Adapt(record []byte) []byte {
	fields := s.Key
	for _, x := range s.Indexes {
		fields = slices.Concat(fields, x.Fields)
	}
	for _, f := range fields {
		at, _ := lookup(record, f.Name)
		if at.raw == nil || at.raw[0] == '{' || at.raw[0] == '[' {
			continue
		}
		if _, err := f.decode(at.raw); err == nil {
			continue
		}
		text := string(at.raw)
		if text[0] == '"' {
			text = string(unquote(at.raw))
		}
		if raw := f.fromText(text); json.Valid(raw) {
			if _, err := f.decode(raw); err == nil {
				start := cap(record) - cap(at.raw) // raw is a part of record
				record = slices.Concat(record[:start], raw, record[start+len(at.raw):])
			}
		}
	}
	return record
}

// timeLayouts are those of databases and spreadsheets. They also take a fraction of a second.
var timeLayouts = []string{"2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}

// fromText returns the JSON that a text may stand for in a field.
func (f Field) fromText(text string) []byte {
	switch f.Type {
	case "string":
		return strconv.AppendQuote(nil, text) // a number or a bool
	case "integer":
		if whole, fraction, _ := strings.Cut(text, "."); strings.Trim(fraction, "0") == "" {
			return []byte(whole)
		}
	case "bool":
		if b, err := strconv.ParseBool(text); err == nil {
			return strconv.AppendBool(nil, b)
		}
	case "time":
		for _, layout := range timeLayouts {
			if t, err := time.Parse(layout, strings.Replace(text, " ", "T", 1)); err == nil {
				raw, _ := t.MarshalJSON()
				return raw
			}
		}
	}
	return []byte(text)
}
