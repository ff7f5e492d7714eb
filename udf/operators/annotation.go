package operators

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/record/columns"
)

// The condition of a job carries Query.Types in a final comment: at > '2026-01-02' /* types {"at":"time"} */.
// So a job keeps its meaning when its table changes or is restored, and earlier releases can still parse its condition.
const typesBegin, typesEnd = " /* types ", " */"

// WithTypes returns a condition that NewFilter and NewWindowing compile with these types, instead of any that it has.
func WithTypes(where string, types map[string]string) string {
	where, _ = cutTypes(where)
	if len(types) == 0 {
		return where
	}
	encoded, _ := json.Marshal(types) // a map of strings always has an encoding
	// Without asterisks, no name can end the comment and become a part of the condition.
	return cmp.Or(where, "true") + typesBegin + strings.ReplaceAll(string(encoded), "*", `\u002a`) + typesEnd
}

// cutTypes reverses WithTypes. It never makes a condition empty, which would select all records.
func cutTypes(where string) (_ string, types map[string]string) {
	text, closed := strings.CutSuffix(where, typesEnd)
	if i := strings.LastIndex(text, typesBegin); closed && i > 0 && json.Unmarshal([]byte(text[i+len(typesBegin):]), &types) == nil {
		return text[:i], types
	}
	return where, nil
}

// UsedTypes reads the types of a table, unless a query names no field, and keeps those of the fields that it names.
// So an index on another field invalidates neither the query's continuations nor its cached results.
func UsedTypes(q Query, read func() (map[string]string, error)) (map[string]string, error) {
	// with notes, the plan also has the fields of a projection
	q.Types = nil
	q.Notes = true
	p, err := newPlan(&q)
	if err != nil {
		return read()
	}
	if len(p.namedFields) == 0 {
		return nil, nil
	}
	types, err := read()
	maps.DeleteFunc(types, func(name, _ string) bool {
		return !slices.Contains(p.inputs.fields, columns.Path(strings.Split(name, ".")...))
	})
	return types, err
}
