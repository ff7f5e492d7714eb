package txops

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/locuskv/locus/internal/text/rawjson"
)

// Parse decodes JSON, such as an Op or a list of them, and refuses unknown fields. Its error is a *Refusal.
func Parse(text []byte, v any) error {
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

// parseUsual decodes the operations that procedures commonly make, in a third of the time of encoding/json. For any
// other text, valid or not, it returns false and leaves o unchanged.
func (o *Op) parseUsual(text []byte) bool {
	if !json.Valid(text) || text[0] != '{' {
		return false
	}
	parsed := *o
	for name, value := range rawjson.Members(bytes.Clone(text)) {
		if !parsed.setArgument(name, value) {
			return false
		}
	}
	*o = parsed
	return true
}

// setArgument sets the field for one member of an operation. It returns false if the member needs encoding/json.
func (o *Op) setArgument(name, value []byte) bool {
	text, isPlainString := rawjson.Verbatim(value)
	isArray := value[0] == '['

	switch string(name) {
	case "op":
		o.Op = string(text)
		return isPlainString
	case "table":
		o.Table = string(text)
		return isPlainString
	case "index":
		o.Index = string(text)
		return isPlainString
	case "keyspace":
		o.Keyspace = string(text)
		return isPlainString
	case "queue":
		o.Queue = string(text)
		return isPlainString
	case "record":
		o.Record = value
		return true
	case "set":
		o.Set = value
		return true
	case "payload":
		o.Payload = value
		return true
	case "key":
		if isArray {
			o.Key = rawjson.Elements(value)
		}
		return isArray
	case "equal":
		if isArray {
			o.Equal = rawjson.Elements(value)
		}
		return isArray
	case "limit":
		n, err := strconv.Atoi(string(value))
		o.Limit = n
		return err == nil
	}
	return false
}
