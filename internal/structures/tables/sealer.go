package tables

// Sealer hides the cursors that a function gets. A plain cursor has the key and the indexed values of a record, which
// the function's caller may have no right to read. A client reads whole records, so it has no Sealer.
type Sealer interface {
	SealCursor(plain string) (string, error)
	// OpenCursor returns "" for a cursor that is not from SealCursor.
	OpenCursor(sealed string) (string, error)
}

// Seal returns the cursor of a page as a function gets it. s may be nil.
func Seal(s Sealer, cursor string) (string, error) {
	if s == nil || cursor == "" {
		return cursor, nil
	}
	return s.SealCursor(cursor)
}

// Unseal opens the cursor of a function's query. s may be nil.
func (t *Table) Unseal(s Sealer, q Query) (_ Query, err error) {
	if s == nil || q.Cursor == "" {
		return q, nil
	}
	q.Cursor, err = s.OpenCursor(q.Cursor)
	if err == nil && q.Cursor == "" {
		err = t.Errorf(ErrInvalid, "the cursor does not belong to this query; start again without a cursor")
	}
	return q, err
}
