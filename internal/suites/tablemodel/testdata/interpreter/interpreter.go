// Package interpreter runs the steps of the model test in Go. The test and the guests share it, so it must also compile
// with the packages of the newest release.
package interpreter

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
)

// Step is a list of operations on one table.
type Step struct {
	Table  string
	Detour bool // the guest first reads a key outside its home range
	Ops    []Op
}

// Op is an operation. Apart from "scan" and "rewrite", its names and fields are those of package txops.
type Op struct {
	Op     string              `json:"op"`
	Table  string              `json:"table"`
	Record json.RawMessage     `json:"record,omitempty"`
	Set    json.RawMessage     `json:"set,omitempty"`
	Key    []json.RawMessage   `json:"key,omitempty"`
	Keys   [][]json.RawMessage `json:"keys,omitempty"`
	Selection

	Selected *Selection `json:"selection,omitempty"` // Run moves it to Selection
	Loop     []Op       `json:"loop,omitempty"`
	Page     int        `json:"page,omitempty"`
}

// Selection has the arguments of a scan, a list or a count.
type Selection struct {
	Index   string            `json:"index,omitempty"`
	Equal   []json.RawMessage `json:"equal,omitempty"`
	From    json.RawMessage   `json:"from,omitempty"`
	After   json.RawMessage   `json:"after,omitempty"`
	Through json.RawMessage   `json:"through,omitempty"`
	Before  json.RawMessage   `json:"before,omitempty"`
	Reverse bool              `json:"reverse,omitempty"`
	Limit   int               `json:"limit,omitempty"`
	Offset  int               `json:"offset,omitempty"`
	Cursor  string            `json:"cursor,omitempty"`
}

// JSON returns the operation as package txops takes it.
func (o Op) JSON() json.RawMessage {
	o.Op = "table." + o.Op
	text, _ := json.Marshal(o)
	return text
}

// Page is the result of "list".
type Page struct {
	Records []json.RawMessage `json:"records"`
	Next    string            `json:"next"`
}

// Refusal is the error of an operation that ends nothing.
type Refusal struct{ Code, Message, Index string }

func (r *Refusal) Error() string { return r.Message }

// Outcome is what a step returns. Notes has what the model does not predict, but what is the same on all paths: the
// messages of refusals, the sizes of pages, and their cursors.
type Outcome struct {
	Results []any    `json:"results"`
	Notes   []string `json:"notes"`
}

// Path is a way to a table.
type Path struct {
	// Do runs an operation of package txops.
	Do func(Op) (any, error)
	// Scan is the iterator of the path, or nil if there is none.
	Scan func(Op) iter.Seq2[json.RawMessage, error]
	// Separate says that each operation is a transaction of its own. A scan then reads all pages before its loop writes.
	Separate bool
}

// Run returns the outcome of a step, or the errors that are not refusals.
func (p Path) Run(s Step) (Outcome, error) {
	r := &run{path: p, table: s.Table}
	for _, o := range s.Ops {
		result := r.do(o)
		r.Results = append(r.Results, result)
	}
	return r.Outcome, r.failed
}

type run struct {
	Outcome
	path   Path
	table  string
	failed error
}

func (r *run) do(o Op) any {
	o.Table = r.table
	if o.Selected != nil {
		o.Selection = *o.Selected
		o.Selected = nil
	}

	try := r.path.Do
	switch o.Op {
	case "scan":
		try = r.scan
	case "rewrite":
		try = r.rewrite
	}
	result, err := try(o)
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		r.Notes = append(r.Notes, fmt.Sprintf("%s [%s] %s", refusal.Code, refusal.Index, refusal.Message))
		return map[string]string{"refused": refusal.Code}
	}
	r.failed = errors.Join(r.failed, err)
	return result
}

func (r *run) rewrite(o Op) (any, error) {
	record, err := As[map[string]json.RawMessage](r.path.Do(Op{Op: "get", Table: o.Table, Key: o.Key}))
	if record == nil {
		return false, err
	}
	record["rewritten"] = json.RawMessage("true")
	text, _ := json.Marshal(record)
	_, err = r.path.Do(Op{Op: "put", Table: o.Table, Record: text})
	return true, err
}

func (r *run) scan(o Op) (any, error) {
	rows := r.pages(o)
	if o.Page == 0 && r.path.Scan != nil {
		rows = r.path.Scan(o)
	}

	results := []any{}
	loop := o.Loop
	visit := func(row json.RawMessage) {
		results = append(results, row)
		if len(loop) > 0 {
			results = append(results, r.do(loop[0]))
			loop = loop[1:]
		}
	}
	var collected []json.RawMessage
	for row, err := range rows {
		switch {
		case err != nil:
			return nil, err
		case r.path.Separate:
			collected = append(collected, row)
		default:
			visit(row)
		}
	}
	for _, row := range collected {
		visit(row)
	}
	return results, nil
}

// pages follows the cursors of a scan.
func (r *run) pages(o Op) iter.Seq2[json.RawMessage, error] {
	return func(yield func(json.RawMessage, error) bool) {
		list := Op{Op: "list", Table: o.Table, Selection: o.Selection}
		list.Limit = cmp.Or(o.Page, o.Limit) // a scan has only one of them
		for {
			page, err := As[Page](r.path.Do(list))
			if err != nil {
				yield(nil, err)
				return
			}
			if o.Page > 0 {
				r.notePage(list, page)
			}

			for _, row := range page.Records {
				if !yield(row, nil) {
					return
				}
			}
			if page.Next == "" || o.Limit > 0 {
				return
			}
			list.Cursor = page.Next
		}
	}
}

// notePage notes a page. It also offers the first cursor to another query, which must refuse it.
func (r *run) notePage(list Op, page Page) {
	cursor, _, _ := strings.Cut(page.Next, ".") // the suffix depends on the transaction's other scans
	r.Notes = append(r.Notes, fmt.Sprintf("page %d %s", len(page.Records), cursor))

	if list.Cursor == "" && cursor != "" {
		list.Cursor = cursor
		list.Reverse = !list.Reverse
		if _, refused := r.do(list).(map[string]string); !refused {
			r.failed = errors.Join(r.failed, errors.New("a query has accepted the cursor of its reverse"))
		}
	}
}

// As converts a result through its JSON.
func As[T any](result any, err error) (converted T, _ error) {
	if err != nil {
		return converted, err
	}
	text, err := json.Marshal(result)
	if err == nil {
		err = json.Unmarshal(text, &converted)
	}
	return converted, err
}

// Value returns nil for a missing value.
func Value(value json.RawMessage) any {
	if value == nil {
		return nil
	}
	return value
}

// Values converts the elements of a key.
func Values(values []json.RawMessage) (all []any) {
	for _, value := range values {
		all = append(all, value)
	}
	return all
}
