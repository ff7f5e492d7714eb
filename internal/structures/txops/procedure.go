package txops

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/text/jsonlimit"
	"github.com/locuskv/locus/txn"
)

// Refused is the code of the function error with which Procedure reports a *Refusal. Its message is the refusal as
// JSON.
const Refused = 1

// DoList implements Procedure: it runs a JSON array of operations with DoAll, and returns a JSON array of their
// results. The procedure's codec is raw, so that records keep their text.
func DoList(tx txn.Tx, list []byte) ([]byte, error) {
	if jsonlimit.Longer(list, MaxOps) {
		return nil, invalid("there are more operations than the limit of %d", MaxOps)
	}
	var ops []Op
	if err := Parse(list, &ops); err != nil {
		return nil, err
	}
	results, err := DoAll(tx, ops)
	if err != nil {
		return nil, err
	}
	return joined("", results, ""), nil
}

// ListView is the name of the built-in view that runs ListInGroup.
const ListView = "locus.list"

// Lookup, as the limit of a query for ListInGroup, asks for the record that Table.GetBy finds in place of a page. The
// result is null if there is none. Nodes of earlier releases refuse a negative limit.
const Lookup = -1

// EncodeList returns the operation table.list for a query without an offset.
func EncodeList(table string, q tables.Query) ([]byte, error) {
	return json.Marshal(struct {
		Table   string `json:"table"`
		Index   string `json:"index,omitempty"`
		Equal   []any  `json:"equal,omitempty"`
		From    any    `json:"from,omitempty"`
		After   any    `json:"after,omitempty"`
		Through any    `json:"through,omitempty"`
		Before  any    `json:"before,omitempty"`
		Reverse bool   `json:"reverse,omitempty"`
		Limit   int    `json:"limit,omitempty"`
		Cursor  string `json:"cursor,omitempty"`
	}{table, q.Index, q.Equal, q.From, q.After, q.Through, q.Before, q.Reverse, q.Limit, q.Cursor})
}

// ListInGroup runs an operation from EncodeList, and returns the JSON of the page. It returns nil if the page has a
// warning, or if the caller has derived the wrong home from an outdated definition. The caller then reads the page
// itself, and so learns the current one.
func ListInGroup(r txn.Reader, home, text []byte) ([]byte, error) {
	var o Op
	if err := Parse(text, &o); err != nil {
		return nil, err
	}
	t, err := tables.Open(o.Table)
	if err != nil {
		return nil, err
	}

	q := o.query()
	result, err := resultOf(r, t, q)
	if err != nil || !bytes.Equal(t.HomeOf(q), home) { // resultOf has just read the definition
		return nil, err
	}
	return result, nil
}

// resultOf returns the JSON of a lookup or of a page, or nil for a page with a warning.
func resultOf(r txn.Reader, t *tables.Table, q tables.Query) ([]byte, error) {
	if q.Limit == Lookup {
		row, err := t.GetBy(r, q.Index, q.Equal)
		if errors.Is(err, tables.ErrNotFound) {
			return []byte("null"), nil
		} else if err != nil {
			return nil, err
		}
		return row.JSON, nil
	}

	page, err := List(r, t, q)
	if err != nil || page.Warning != "" {
		return nil, err
	}
	return page.JSON(), nil
}

// joined returns the JSON array of the values, between two texts.
func joined(before string, values []json.RawMessage, after string) []byte {
	size := len(before) + len("[]") + len(after)
	for _, v := range values {
		size += len(v) + len(",")
	}

	text := append(make([]byte, 0, size), before...)
	text = append(text, '[')
	for _, v := range values {
		text = append(append(text, v...), ',')
	}
	text = append(bytes.TrimSuffix(text, []byte{','}), ']')
	return append(text, after...)
}
