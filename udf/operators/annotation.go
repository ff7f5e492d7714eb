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
// A job therefore keeps its meaning when its table changes or is restored, and earlier releases can still parse its
// condition.
const typesBegin, typesEnd = " /* types ", " */"

// WithTypes returns a condition that NewFilter and NewWindowing compile with these types. They replace any types
// that the condition already carries.
func WithTypes(where string, types map[string]string) string {
	where, _ = CutTypes(where)
	if len(types) == 0 {
		return where
	}
	encoded, _ := json.Marshal(types) // a map of strings always has an encoding
	// Asterisks are escaped, so that no field name can end the comment and become a part of the condition.
	return cmp.Or(where, "true") + typesBegin + strings.ReplaceAll(string(encoded), "*", `\u002a`) + typesEnd
}

// CutTypes reverses WithTypes. It never makes a condition empty, which would select all records.
func CutTypes(where string) (_ string, types map[string]string) {
	text, closed := strings.CutSuffix(where, typesEnd)
	i := strings.LastIndex(text, typesBegin)
	if closed && i > 0 && json.Unmarshal([]byte(text[i+len(typesBegin):]), &types) == nil {
		return text[:i], types
	}
	return where, nil
}

// UsedTypes returns the declared types of the fields that a query names. It calls read for the types of the table,
// unless the query names no field. The types of other fields are left out, so that an index on one of them invalidates
// neither the query's continuations nor its cached results.
func UsedTypes(q Query, read func() (map[string]string, error)) (map[string]string, error) {
	q.Types = nil
	q.Notes = true // with notes, the plan also has the fields of a projection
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
