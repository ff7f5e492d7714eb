package tuple_test

import (
	"bytes"
	"fmt"
	"log"
	"slices"

	"github.com/locuskv/locus/tuple"
)

func Example() {
	keys := [][]byte{tuple.MustPack("ann", 10), tuple.MustPack("anna", 1), tuple.MustPack("ann", 9), tuple.MustPack("ann", -1)}
	slices.SortFunc(keys, bytes.Compare) // the order of a scan

	start, end, err := tuple.Span("ann")
	if err != nil {
		log.Fatal(err)
	}
	for _, key := range keys {
		elements, err := tuple.Unpack(key)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(elements, bytes.Compare(start, key) <= 0 && bytes.Compare(key, end) < 0)
	}
	// Output:
	// ("ann", -1) true
	// ("ann", 9) true
	// ("ann", 10) true
	// ("anna", 1) false
}
