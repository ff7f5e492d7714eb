package dump

import (
	"encoding/json"
	"maps"
	"strings"
)

// metadataOf returns the record that Options.Metadata makes of an entry of etcd or Consul. Its value has all fields of the
// entry except the key and the value, with their numbers unchanged.
func metadataOf(key, entry []byte) (Record, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(entry, &fields); err != nil {
		return Record{}, err
	}
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool {
		return strings.EqualFold(name, "key") || strings.EqualFold(name, "value")
	})
	value, err := json.Marshal(fields)
	return Record{Key: key, Value: value}, err
}
