package tables

import (
	"slices"

	"github.com/locuskv/locus/txn"
)

// manyBytes bounds the result of GetMany for a handle without a mapping, which may be serving a request on a node.
const manyBytes = 16 << 20

// GetMany is like GetBy for up to MaxPageSize keys. It returns a row for each key, or nil if there is no such record.
// It reads the definition once and the records in batches, but needs a scan for each key that it looks up in an index.
func (t *Table) GetMany(r txn.Reader, index string, keys [][]any) ([]*Row, error) {
	if len(keys) > MaxPageSize {
		return nil, t.Errorf(ErrInvalid, "%d keys are given, and the limit is %d", len(keys), MaxPageSize)
	}
	p, err := t.open(r, index, keys...)
	if err != nil {
		return nil, err
	}

	var positions []txn.Record
	var owners []int // for each position, the index in keys of the key that has led to it
	for i, key := range keys {
		found, err := p.positionsOf(r, key)
		if err != nil {
			return nil, err
		}
		for _, at := range found {
			positions = append(positions, at)
			owners = append(owners, i)
		}
	}

	// Each key gets the row of the first of its positions that is selected.
	rows := make([]*Row, len(keys))
	size := 0
	for batch := range slices.Chunk(positions, t.recordBatch()) {
		records, err := p.recordsAt(r, batch)
		if err != nil {
			return nil, err
		}
		for i, record := range records {
			size += len(record.Value)
			if t.mapping == nil && size > manyBytes {
				return nil, t.Errorf(ErrInvalid,
					"the records have more than %d MiB; ask for fewer at a time", manyBytes>>20)
			}
			if rows[owners[i]] == nil {
				if rows[owners[i]], err = p.selected(batch[i].Key, record); err != nil {
					return nil, err
				}
			}
		}
		owners = owners[len(batch):]
	}
	return rows, nil
}

// positionsOf returns the stored key for a primary key, or the entries that have the values in a unique index. There
// are several entries only if writes have bypassed the index.
func (p plan) positionsOf(r txn.Reader, values []any) ([]txn.Record, error) {
	if p.by == nil {
		key, err := p.keyOf(values)
		return []txn.Record{{Key: key}}, err
	}

	if err := p.checkLookup(values); err != nil {
		return nil, err
	}
	if err := p.narrow(Query{Equal: values}); err != nil {
		return nil, p.Errorf(ErrInvalid, "%w", err)
	}
	p.span.Limit = MaxPageSize
	return collect(r, p.area().keyspace, p.span)
}

// checkLookup returns an error unless values identify at most one record in the plan's index.
func (p *plan) checkLookup(values []any) error {
	if !p.by.Unique || len(values) != len(p.by.Fields) {
		return p.Errorf(ErrInvalid,
			"a lookup needs a unique index and a value for each field; %q is %s", p.by.Name, p.by.Shape())
	}
	return nil
}
