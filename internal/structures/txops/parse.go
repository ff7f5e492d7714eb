package txops

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"

	"github.com/locuskv/locus/internal/text/jsonlimit"
	"github.com/locuskv/locus/internal/text/rawjson"
)

// CheckSize returns an error for JSON with operations that is too large to be decoded. It skips the arguments that stay
// JSON, such as records, which have limits of their own.
func CheckSize(text []byte) error {
	return jsonlimit.Check(text, jsonlimit.Operations, "record", "set", "payload", "argument", "map_argument")
}

// Parse decodes JSON, such as an Op or a list of them, and refuses unknown fields. Its error is a *Refusal.
func Parse(text []byte, v any) error {
	if err := CheckSize(text); err != nil {
		return invalid("%v", err)
	}
	if op, ok := v.(*Op); ok && op.parseUsual(text) {
		return nil
	}

	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(v); err != nil {
		return invalid("the JSON is not as expected: %s", strings.TrimPrefix(err.Error(), "json: "))
	}
	if decoder.More() {
		return invalid("the JSON is followed by more text")
	}
	return nil
}

// parseUsual decodes the operations that the SDKs write, several times as fast as encoding/json. For any other text,
// valid or not, it returns false and leaves o unchanged.
func (o *Op) parseUsual(text []byte) bool {
	if !rawjson.Valid(text) || text[0] != '{' {
		return false
	}

	before := *o
	fields := reflect.ValueOf(o).Elem()
	for name, value := range rawjson.Members(bytes.Clone(text)) {
		i, known := argumentIndexes[string(name)]
		if !known || !setArgument(fields.Field(i).Addr().Interface(), value) {
			*o = before
			return false
		}
	}
	return true
}

// setArgument sets a field of an Op to a valid JSON value. It returns false if that needs encoding/json.
func setArgument(field any, value []byte) (ok bool) {
	switch field := field.(type) {
	case *json.RawMessage:
		*field = value
		return true
	case *string:
		text, ok := rawjson.Verbatim(value)
		*field = string(text)
		return ok
	case *bool:
		*field = string(value) == "true"
		return *field || string(value) == "false"
	case *int:
		n, err := strconv.Atoi(string(value))
		*field = n
		return err == nil
	case *[]json.RawMessage:
		*field, ok = elementsOf(value)
		return ok
	case *[][]json.RawMessage:
		lists, ok := elementsOf(value)
		*field = nil
		if lists != nil {
			*field = make([][]json.RawMessage, len(lists))
		}
		for i := 0; ok && i < len(lists); i++ {
			(*field)[i], ok = elementsOf(lists[i])
		}
		return ok
	}
	return false
}

// elementsOf returns the elements of an array, or nil for null. ok is false for other values.
func elementsOf(value []byte) (_ []json.RawMessage, ok bool) {
	if value[0] != '[' {
		return nil, string(value) == "null"
	}
	return rawjson.Elements(value), true
}
