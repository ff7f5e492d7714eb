package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// Record is one record of a file. It is valid until the next call of Reader.Next.
type Record struct {
	// Number counts records from 1. The header of a table is not counted.
	Number int64
	// Line is the line that the record begins in, counted from 1; 0 if it is not known.
	Line int64
	// Value is the record as a JSON object. Of an exported record it is the value itself, and then Key is the key, and
	// Expires the time when the record expires, or zero.
	Value   []byte
	Key     []byte
	Expires time.Time

	table  *table
	object map[string]json.RawMessage
	// holder describes the record if its fields seem to be the records.
	holder string
}

// place describes the record for a message about a field. It includes the line if that differs from the record's
// number. If the table has no such column, the line is omitted, because the error is not about it.
func (r Record) place(field string) string {
	missing := false
	if r.table != nil && field != "" {
		_, err := r.table.find(field)
		missing = err != nil
	}
	if missing || r.Line == 0 || r.Line == r.Number {
		return fmt.Sprintf("record %d", r.Number)
	}
	if r.table == nil && r.Line < r.Number { // JSON with several records in a line
		return fmt.Sprintf("record %d (line %d, it begins with %s)", r.Number, r.Line, strings.Join(strings.Fields(newSample(r.Value, r.Line).text), " "))
	}
	return fmt.Sprintf("record %d (line %d)", r.Number, r.Line)
}

// Field returns the text of a field: the decoded string, or the literal of a number or boolean.
func (r Record) Field(name string) (string, error) {
	if r.table != nil {
		return r.table.field(name)
	}
	raw, ok := r.object[name]
	if !ok && r.holder != "" {
		return "", fmt.Errorf("no field %q; the file is %s", name, r.holder)
	}
	if !ok {
		return "", fmt.Errorf("no field %q", name)
	}
	return scalarText(name, raw)
}

// Text returns the text of a field as Field does, and for an object, an array or null its JSON. It returns false if the
// record has no such field.
func (r Record) Text(name string) (string, bool) {
	if raw, ok := r.object[name]; ok && len(raw) > 0 && (raw[0] == '{' || raw[0] == '[' || raw[0] == 'n') {
		var compact bytes.Buffer
		_ = json.Compact(&compact, raw) // raw is part of a JSON object that was parsed
		return compact.String(), true
	}
	text, err := r.Field(name)
	return text, err == nil
}
