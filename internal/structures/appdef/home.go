package appdef

import (
	"fmt"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
)

// Home returns the home key of a call, given Function.Partition and the JSON of the argument. The key is also the
// prefix of its partition. A function without a partition has the home appfmt.Reserved.
func Home(partition tables.Field, argument []byte) ([]byte, error) {
	if partition.Name == "" {
		return []byte(appfmt.Reserved), nil
	}
	element, err := partition.Given(argument)
	if err != nil {
		return nil, fmt.Errorf("the argument must name the partition: %w", err)
	}
	return tuple.Pack(element)
}
