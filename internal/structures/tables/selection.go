package tables

import "slices"

// This file tells queries, watches and jobs where the records of a table are.

// Condition returns the expression of the query language that selects the table's records in their keyspace. It is
// empty if they have the keyspace to themselves.
func (t *Table) Condition() string {
	if !t.Partitioned() {
		return ""
	}
	return "in_table('" + t.member + "')"
}

// Owns reports whether a key in the table's first keyspace is that of one of its records, in any layout.
func (t *Table) Owns(key []byte) bool { return t.spread().contains(key) }

// KeyAt returns the primary key of the record with a stored key.
func (t *Table) KeyAt(key []byte) []any { return unpacked(t.spread().logical(key)) }

// Prefix returns the prefix of the stored keys whose primary keys begin with some packed elements, if s is the table's
// definition. While s.Moving is set, the elements must be a whole key.
func (t *Table) Prefix(s Spec, elements []byte) []byte { return t.recordsIn(s).place(elements) }

// PartitionPrefix returns the prefix of the partition with a value, or nil if no value is given.
//
// REQUIRES: t has a mapping, whose primary key gives the type of the value.
func (t *Table) PartitionPrefix(value []any) ([]byte, error) {
	tooMany := len(value) > 1 || len(value) == 1 && !t.Partitioned()
	if tooMany {
		return nil, t.Errorf(ErrInvalid,
			"%d values are given for a partition; a partitioned table takes one, and others none", len(value))
	}
	prefix, err := t.packValues(&Index{Fields: t.mapping.Spec.Key}, value)
	if err != nil {
		return nil, t.Errorf(ErrInvalid, "%w", err)
	}
	return prefix, nil
}

// Element returns the tuple element for a value as Query takes it.
func (f Field) Element(value any) (any, error) { return f.convert(value) }

// Zero returns the tuple element for the zero value of the field's type.
func (f Field) Zero() any { return zeros[f.Type] }

// SpecBy is like Describe, for a caller that has only the Get of a txn.Reader. It returns the zero Spec if there is no
// such table.
func (t *Table) SpecBy(get func(keyspace string, key []byte) ([]byte, bool, error)) (Spec, error) {
	raw, found, err := get(t.definitionKey())
	if err != nil || !found {
		return Spec{}, err
	}
	return specOf(t.parse(raw))
}

// TypesOf returns the types of the fields of a table's key, its ready indexes and its checked schema, by their names.
// It leaves out arrays and opaque fields, and returns nil if there is no such table. get is as in txn.Reader.
func TypesOf(name string, get func(keyspace string, key []byte) ([]byte, bool, error)) (map[string]string, error) {
	t, err := Open(name)
	if err != nil { // no table can have this name
		return nil, nil
	}
	spec, err := t.SpecBy(get)
	if err != nil || spec.Key == nil {
		return nil, err
	}

	known := Index{Fields: spec.Key, State: Ready}
	if !spec.Unchecked {
		known.Fields = slices.Concat(spec.Schema.Fields(), spec.Key)
	}

	types := map[string]string{}
	for _, x := range append([]Index{known}, spec.Indexes...) {
		for _, f := range x.Fields {
			if x.State == Ready && !f.Array && !slices.Contains(spec.Opaque, f.Name) {
				types[f.Name] = f.Type
			}
		}
	}
	return types, nil
}
