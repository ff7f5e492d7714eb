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

// parseUsual decodes the operations that procedures commonly make, in a third of the time of encoding/json. It leaves all
// others, and all errors, to that package.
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

func (o *Op) setArgument(name, value []byte) (ok bool) {
	text, ok := rawjson.Verbatim(value)
	switch isArray := value[0] == '['; {
	case string(name) == "op":
		o.Op = string(text)
	case string(name) == "table":
		o.Table = string(text)
	case string(name) == "index":
		o.Index = string(text)
	case string(name) == "keyspace":
		o.Keyspace = string(text)
	case string(name) == "queue":
		o.Queue = string(text)
	case string(name) == "record":
		o.Record = value
		ok = true
	case string(name) == "set":
		o.Set = value
		ok = true
	case string(name) == "payload":
		o.Payload = value
		ok = true
	case string(name) == "key" && isArray:
		o.Key = rawjson.Elements(value)
		ok = true
	case string(name) == "equal" && isArray:
		o.Equal = rawjson.Elements(value)
		ok = true
	case string(name) == "limit":
		n, err := strconv.Atoi(string(value))
		o.Limit = n
		ok = err == nil
	default:
		return false
	}
	return ok
}
