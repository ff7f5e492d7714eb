package txops

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

func onTable(f func(txn.Tx, *tables.Table, *Op) (json.RawMessage, error)) func(txn.Tx, *Op) (json.RawMessage, error) {
	return func(tx txn.Tx, o *Op) (json.RawMessage, error) {
		t, err := tables.Open(o.Table)
		if err != nil {
			return nil, err
		}
		if o.Verbatim {
			t = t.Verbatim()
		}
		if o.Migration != nil {
			t = t.InMigration(o.Migration)
		}
		if o.TTL == "" {
			return f(tx, t, o)
		}
		ttl, err := parseDuration("ttl", o.TTL)
		if err != nil {
			return nil, err
		}
		if ttl <= 0 {
			return nil, invalid("a time to live must be positive, not %s", o.TTL)
		}
		return f(tx, t.WithTTL(ttl), o)
	}
}

// rowOf returns the row for a record or a patch. Either can be longer than the row that is stored, so rowOf refuses only
// those that are far too long, before they are taken apart.
func rowOf(t *tables.Table, text []byte) (*tables.Row, error) {
	row, err := t.NewRow(text)
	if err == nil && len(row.JSON) > 2*keys.MaxValueLen {
		return nil, keys.CheckValue(row.JSON)
	}
	return row, err
}

func insert(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	row, err := rowOf(t, o.Record)
	if err != nil {
		return nil, err
	}
	return nil, t.Insert(tx, row)
}

func put(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	row, err := rowOf(t, o.Record)
	if err != nil {
		return nil, err
	}
	return nil, t.Put(tx, row)
}

func update(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	patch, err := rowOf(t, o.Set)
	if err != nil {
		return nil, err
	}
	change := t.Patch
	if o.Op == ReplaceFields {
		change = t.ReplaceFields
	}
	row, err := change(tx, values(o.Key), patch)
	if err != nil {
		return nil, err
	}
	return row.JSON, nil
}

// Marshal is json.Marshal without the escapes for HTML, which would change the text of records.
func Marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

func remove(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	err := t.Delete(tx, values(o.Key))
	if err != nil && !errors.Is(err, tables.ErrNotFound) {
		return nil, err
	}
	return strconv.AppendBool(nil, err == nil), nil
}

func get(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	row, err := t.GetBy(tx, o.Index, values(o.Key))
	if errors.Is(err, tables.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return row.JSON, nil
}

func getMany(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	rows, err := t.GetMany(tx, o.Index, lists.Map(o.Keys, values))
	records := make([]json.RawMessage, len(rows))
	for i, row := range rows {
		records[i] = json.RawMessage("null")
		if row != nil {
			records[i] = row.JSON
		}
	}
	return joined("", records, ""), err
}

// Row returns the record of a table.get, or tables.ErrNotFound.
func (o *Op) Row(tx txn.Reader) (*tables.Row, error) {
	t, err := tables.Open(o.Table)
	if err != nil {
		return nil, err
	}
	return t.GetBy(tx, o.Index, values(o.Key))
}

// Page is the result of table.list.
type Page struct {
	Records []json.RawMessage `json:"records"`
	Next    string            `json:"next,omitempty"` // the cursor of the next page; empty after the last
	Warning string            `json:"-"`              // that of a row
}

// JSON encodes the page, whose records are known to be valid.
func (p Page) JSON() []byte {
	end := "}"
	if p.Next != "" {
		end = `,"next":"` + p.Next + `"}`
	}
	return joined(`{"records":`, p.Records, end)
}

// List returns a page of a table.
func List(r txn.Reader, t *tables.Table, q tables.Query) (Page, error) {
	rows, next, err := t.List(r, q)
	page := Page{Records: make([]json.RawMessage, len(rows)), Next: next}
	for i, row := range rows {
		page.Records[i], page.Warning = row.JSON, cmp.Or(page.Warning, row.Warning)
	}
	return page, err
}

func list(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	q, err := t.Unseal(o.Sealer, o.query())
	if err != nil {
		return nil, err
	}
	page, err := List(tx, t, q)
	if err != nil {
		return nil, err
	}
	page.Next, err = tables.Seal(o.Sealer, page.Next)
	return page.JSON(), err
}

func count(tx txn.Tx, t *tables.Table, o *Op) (json.RawMessage, error) {
	n, err := t.Count(tx, o.query())
	return strconv.AppendInt(nil, int64(n), 10), err
}

// DropPlaceholders removes the null bounds of an operation that names all four bounds. No query can have them all, and
// deployed Go apps write null for those that they lack.
func (o *Op) DropPlaceholders() {
	bounds := []*json.RawMessage{&o.From, &o.After, &o.Through, &o.Before}
	if slices.ContainsFunc(bounds, func(b *json.RawMessage) bool { return *b == nil }) {
		return
	}
	for _, b := range bounds {
		if string(*b) == "null" {
			*b = nil
		}
	}
}

func (o *Op) query() tables.Query {
	bound := func(raw json.RawMessage) any {
		if raw == nil {
			return nil
		}
		return raw
	}
	return tables.Query{
		Index: o.Index, Equal: values(o.Equal), From: bound(o.From), After: bound(o.After), Through: bound(o.Through), Before: bound(o.Before),
		Reverse: o.Reverse, Limit: o.Limit, Cursor: o.Cursor, Offset: o.Offset,
	}
}

func values(raw []json.RawMessage) []any {
	all := make([]any, len(raw))
	for i, value := range raw {
		all[i] = value
	}
	return all
}
