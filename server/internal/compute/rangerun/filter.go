package rangerun

import (
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/udf/operators"
)

// CompileFilter compiles a condition for the records of a keyspace; nil if it is empty. The result takes global keys, and is not
// safe for concurrent use.
func CompileFilter(where string, l keys.Layout) (func(key, value []byte) (bool, error), error) {
	if where == "" {
		return nil, nil
	}
	f, err := operators.NewFilter(where)
	if err != nil {
		return nil, err
	}
	return func(key, value []byte) (bool, error) { return f.Match(key[l.HeaderLen():], value) }, nil
}
