package appdef

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
)

// Home returns the home key of a call, given Function.Partition and the JSON of the argument. The key is also the prefix of
// its partition.
func Home(partition tables.Field, argument []byte) ([]byte, error) {
	if partition.Name == "" {
		return []byte(appfmt.Reserved), nil
	}
	value := json.RawMessage(argument)
	for name := range strings.SplitSeq(partition.Name, ".") {
		var members map[string]json.RawMessage
		if json.Unmarshal(value, &members) != nil || members[name] == nil {
			return nil, fmt.Errorf("the argument must be an object with the field %q, which names the partition", partition.Name)
		}
		value = members[name]
	}
	element, err := partition.Element(value)
	if err != nil {
		return nil, fmt.Errorf("the partition in the argument: %w", err)
	}
	return tuple.Pack(element)
}
