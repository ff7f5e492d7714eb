package split

import (
	"bytes"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/tuple"
)

// hasReserved reports whether a range has the reserved partition of an app. Such a range is reported as too large from
// half the size limit of a group, because the remedy is a change to the app's code.
func hasReserved(l keys.Layout, span keys.Span) bool {
	return l.Group.Elements == 1 && span.Contains(l.Encode([]byte(appfmt.Reserved)))
}

// largestMember names the table, queue or counter that has the most keys in a sample of a reserved partition. A table
// includes its indexes.
func largestMember(l keys.Layout, sample [][]byte) (largest string) {
	counts := make(map[string]int)
	for _, key := range sample {
		member := memberAt(key[l.HeaderLen():])
		counts[member]++
		if counts[member] > counts[largest] {
			largest = member
		}
	}
	return largest
}

// memberAt names the table, queue or counter to which a key of a reserved partition belongs.
func memberAt(key []byte) string {
	if rest, ok := bytes.CutPrefix(key, []byte(appfmt.Queues)); ok {
		name, _, _ := bytes.Cut(rest, []byte("/"))
		return "queue " + string(name)
	}

	// The name of a counter or a table is the first string in its keys.
	elements, _ := tuple.Unpack(key)
	for _, element := range elements {
		if name, ok := element.(string); ok {
			if bytes.HasPrefix(key, []byte(appfmt.Counters)) {
				return "counter " + name
			}
			return "table " + name
		}
	}
	return "other keys"
}
