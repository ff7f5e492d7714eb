// Package txops runs operations on tables, queues and locks that are written as JSON. HTTP transactions, the host call
// of WebAssembly procedures and the built-in procedure locus.do share it, so no language needs a copy of their logic.
//
//	op             arguments                                        result
//	table.insert   table, record, ttl                               null
//	table.put      table, record, ttl                               null
//	table.update   table, key, set (a JSON merge patch), ttl        the record
//	table.delete   table, key                                       whether there was a record
//	table.get      table, key; with index, the values in it         the record, or null
//	table.get_many table, keys, index                               an array with a record or null for each key
//	table.list     table, index, equal, from, after, through,       {"records": [...], "next": CURSOR}
//	               before, reverse, limit, offset, cursor
//	table.count    table, index, equal, from, after, through,       the number of records, at most limit
//	               before, limit
//	queue.enqueue  keyspace, queue, payload or payload_base64, delay  {"id": ID}
//	queue.ack      keyspace, queue, receipt                         null
//	lock.require   keyspace, lock, token                            null
//
// table.replace_fields is like table.update, but gives each field exactly its value in set.
//
// A key is an array with a value for each field. A payload that is not a string is stored as its JSON.
package txops

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// Procedure is the name of the built-in procedure that runs DoAll.
const Procedure = "locus.do"

// ReplaceFields is the name of the update that does not merge. It is an operation of its own, so that a node without it
// refuses it (rule R3).
const ReplaceFields = "table.replace_fields"

// MaxOps bounds the operations of DoAll.
const MaxOps = 1000

// Op is one operation.
type Op struct {
	Op string `json:"op"`

	Table   string              `json:"table,omitempty"`
	Record  json.RawMessage     `json:"record,omitempty"`
	Key     []json.RawMessage   `json:"key,omitempty"`
	Keys    [][]json.RawMessage `json:"keys,omitempty"`
	Set     json.RawMessage     `json:"set,omitempty"`
	TTL     string              `json:"ttl,omitempty"`
	Index   string              `json:"index,omitempty"`
	Equal   []json.RawMessage   `json:"equal,omitempty"`
	From    json.RawMessage     `json:"from,omitempty"`
	After   json.RawMessage     `json:"after,omitempty"`
	Through json.RawMessage     `json:"through,omitempty"`
	Before  json.RawMessage     `json:"before,omitempty"`
	Reverse bool                `json:"reverse,omitempty"`
	Limit   int                 `json:"limit,omitempty"`
	Offset  int                 `json:"offset,omitempty"`
	Cursor  string              `json:"cursor,omitempty"`

	Keyspace      string          `json:"keyspace,omitempty"`
	Queue         string          `json:"queue,omitempty"`
	Payload       json.RawMessage `json:"payload,omitempty"`
	PayloadBase64 []byte          `json:"payload_base64,omitempty"`
	Delay         string          `json:"delay,omitempty"`
	Receipt       string          `json:"receipt,omitempty"`
	Lock          string          `json:"lock,omitempty"`
	Token         string          `json:"token,omitempty"`

	// These belong to call.later and call.cancel, which only the functions of apps have. Package appbind runs them.
	Function string          `json:"function,omitempty"`
	Argument json.RawMessage `json:"argument,omitempty"`
	ID       string          `json:"id,omitempty"`

	// Verbatim runs the operation on tables.Table.Verbatim.
	Verbatim bool `json:"-"`
	// Migration runs it on tables.Table.InMigration.
	Migration *tables.Migration `json:"-"`
	// Sealer seals the cursors of table.list, unless it is nil.
	Sealer tables.Sealer `json:"-"`
}

// kind describes the operations with one name.
type kind struct {
	needs, allows argumentSet
	writes        bool
	run           func(txn.Tx, *Op) (json.RawMessage, error)
}

// selection has the arguments that select the records of a list or a count.
const selection = "index equal from after through before limit"

var kinds = map[string]kind{
	"table.insert":   {setOf("table record"), setOf("ttl"), true, onTable(insert)},
	"table.put":      {setOf("table record"), setOf("ttl"), true, onTable(put)},
	"table.update":   {setOf("table key set"), setOf("ttl"), true, onTable(update)},
	ReplaceFields:    {setOf("table key set"), setOf("ttl"), true, onTable(update)},
	"table.delete":   {setOf("table key"), 0, true, onTable(remove)},
	"table.get":      {setOf("table key"), setOf("index"), false, onTable(get)},
	"table.list":     {setOf("table"), setOf(selection + " reverse offset cursor"), false, onTable(list)},
	"table.get_many": {setOf("table keys"), setOf("index"), false, onTable(getMany)},
	"table.count":    {setOf("table"), setOf(selection), false, onTable(count)},
	"queue.enqueue":  {setOf("keyspace queue"), setOf("payload payload_base64 delay"), true, enqueue},
	"queue.ack":      {setOf("keyspace queue receipt"), 0, true, acknowledge},
	"lock.require":   {setOf("keyspace lock token"), 0, false, require},
}

// Known reports whether this package has an operation with a name.
func Known(name string) bool { return kinds[name].run != nil }

// Writes reports whether the operation can write.
func (o *Op) Writes() bool { return kinds[o.Op].writes }

// arguments has the JSON names of the fields of Op, and argumentIndexes their positions. The fields without a name come
// last.
var arguments, argumentIndexes = func() (names []string, indexes map[string]int) {
	indexes = map[string]int{}
	for f := range reflect.TypeFor[Op]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name != "-" {
			indexes[name] = len(names)
			names = append(names, name)
		}
	}
	return names, indexes
}()

// argumentSet has a bit for each position in arguments.
type argumentSet uint32

// setOf returns the set of the names in a text.
func setOf(names string) (set argumentSet) {
	for name := range strings.FieldsSeq(names) {
		set |= 1 << argumentIndexes[name]
	}
	return set
}

func (s argumentSet) has(position int) bool { return s>>position&1 != 0 }

// Check returns a *Refusal unless the operation is known, and has the arguments that it takes.
func (o *Op) Check() error {
	k, ok := kinds[o.Op]
	if !ok {
		return invalid("the operation %q is none of %s", o.Op, strings.Join(slices.Sorted(maps.Keys(kinds)), ", "))
	}
	fields := reflect.ValueOf(o).Elem()
	for i := 1; i < len(arguments); i++ {
		if k.allows.has(i) {
			continue
		}
		given := !fields.Field(i).IsZero()
		switch needed := k.needs.has(i); {
		case needed && !given:
			return invalid("%s needs the field %q", o.Op, arguments[i])
		case given && !needed:
			return invalid("%s does not take the field %q", o.Op, arguments[i])
		}
	}
	return nil
}

// Run runs the operation, and returns its result. After a *Refusal it has written nothing, and the transaction can go
// on. Any other error is one of the transaction.
func (o *Op) Run(tx txn.Tx) (json.RawMessage, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	result, err := kinds[o.Op].run(tx, o)
	if err != nil {
		return nil, Refuse(err)
	}
	if result == nil {
		return json.RawMessage("null"), nil
	}
	return result, nil
}

// DoAll runs operations in order, and stops at the first error. After one, the caller must not commit.
func DoAll(tx txn.Tx, ops []Op) (results []json.RawMessage, err error) {
	if len(ops) > MaxOps {
		return nil, invalid("there are %d operations, and the limit is %d", len(ops), MaxOps)
	}
	results = make([]json.RawMessage, len(ops))
	for i := range ops {
		if results[i], err = ops[i].Run(tx); err != nil {
			if r, ok := err.(*Refusal); ok {
				r.Position = i
			}
			return nil, err
		}
	}
	return results, nil
}

func invalid(format string, args ...any) error {
	return &Refusal{Code: CodeInvalid, Message: fmt.Sprintf(format, args...)}
}
