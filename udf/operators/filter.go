package operators

import (
	"bytes"
	"encoding/json"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/columns"
)

// maxPatternWork bounds the bytes that the regular expressions of a condition examine in one record, times their
// instructions. The writes of a range wait for a filter, and this much takes about as long as a call may.
const maxPatternWork = 32 << 20

// Filter selects the records that a job changes. It is not safe for concurrent use.
type Filter struct {
	where     *compiled
	fields    []string
	extractor *columns.Extractor
	frame     frame
}

// NewFilter compiles a condition, as Query.Where takes it. An invalid one is an *api.InvalidArgumentError. So is an empty
// one, which in a query selects all records, and one with a comparison that reads nothing of the record and may have the name
// of a field in quotes, for which a query only has a note.
func NewFilter(where string) (*Filter, error) {
	where, types := CutTypes(where)
	s := typedSchema(types)
	s.refuses = true
	p, err := s.filter(where)
	if err != nil {
		return nil, &api.InvalidArgumentError{Reason: err.Error()}
	}
	if p.where == nil {
		return nil, &api.InvalidArgumentError{Reason: "where: the expression is empty"}
	}
	if len(s.remarks) > 0 {
		return nil, &api.InvalidArgumentError{Reason: "where: " + s.remarks[0]}
	}
	filter := &Filter{where: p.where, extractor: columns.NewExtractor(s.fields)}
	for _, f := range s.namedFields {
		filter.fields = append(filter.fields, f.name())
	}
	return filter, nil
}

// Fields returns the fields of the value that the condition names, as api.QueryMissing writes them.
func (f *Filter) Fields() []string { return f.fields }

// Match reports whether the condition is true of a record with a user's key. It is false if any operation has met a value
// of the wrong type. A query takes such a value for null and says so, but a job would have deleted the record by then.
// A condition with fields is also false of a damaged object, in which a field that is there may not be found.
//
// The error is an *api.LimitError: the record is too large for the condition's regular expressions.
func (f *Filter) Match(key, value []byte) (bool, error) {
	r := &f.frame.state
	r.patternWork, r.patternLimit = 0, maxPatternWork
	f.frame.setRecord(f.extractor.Extract(key, value))
	fits := f.frame.single(f.where.expr).isTrue()
	if r.patternWork > maxPatternWork {
		return false, &api.LimitError{What: "work of the condition's patterns on one record (bytes times instructions)", Limit: maxPatternWork, Got: r.patternWork}
	}
	return fits && f.frame.mistypedRows == 0 && !(len(f.fields) > 0 && damaged(value)), nil
}

// damaged reports whether a value begins as an object of JSON, but is none.
func damaged(value []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(value), []byte("{")) && !json.Valid(value)
}
