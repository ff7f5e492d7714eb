// Package app declares an app in Go: its tables, queues, counters and functions. "locus deploy" creates what a module
// declares.
//
//	var seats = app.NewTable[Seat]("seats", app.Definition{Key: []string{"id:integer"}})
//
//	func init() { app.Procedure("reserve", app.Options{}, reserve) }
//
// Declarations belong in package variables and init functions, and panic if they are invalid. The node carries out
// the operations, so they work only in WebAssembly: test an app with "locus fn test", and not with package guesttest.
package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
	"github.com/locuskv/locus/udf/guest/bare"
	"github.com/locuskv/locus/udf/internal/coder"
	"github.com/locuskv/locus/udf/internal/shape"
)

// CodeInvalid is the code of the error for an argument that its Validate method refuses.
const CodeInvalid = 400

// Options say where a function runs, and who may call it.
type Options struct {
	// Partition is the JSON name of the argument's field that names the function's partition. Unless Unconfined is set,
	// the function can access only that partition, the app's queues, and the tables and counters named in Shared.
	Partition  string   `json:"partition,omitempty"`
	Unconfined bool     `json:"unconfined,omitempty"`
	Shared     []string `json:"shared,omitempty"`
	// Internal says that only the app's own functions and its administrators may call the function.
	Internal bool `json:"internal,omitempty"`
	// Existing lets a new trigger begin with the records that its table has.
	Existing bool `json:"existing,omitempty"`
}

type function struct {
	Options
	Name     string `json:"name"`
	Trigger  string `json:"trigger,omitempty"`
	Schedule string `json:"schedule,omitempty"`
}

var (
	declared  = make(map[string][]any) // the lists of the app's definition, by their JSON names
	functions = make(map[string]function)
)

func init() {
	bare.DescribeApp = func(entries []shape.Entry) string {
		declared["functions"] = nil
		for _, e := range entries {
			f := functions[e.Name]
			f.Name = e.Name
			declared["functions"] = append(declared["functions"], f)
		}
		text, _ := json.Marshal(declared) // it has only strings and booleans
		return string(text)
	}
}

// Procedure is guest.Procedure for a transaction over the app. If In has a method "Validate() error", its error fails
// the call before f runs, with CodeInvalid unless the error has a code of its own. The call of a confined function also
// fails if Validate or the decoding of In changes the partition.
func Procedure[In, Out any](
	name string, o Options, f func(context.Context, txn.Tx, In) (Out, error), limits ...guest.Option,
) {
	guest.Procedure(name, declare(name, o, f), limits...)
}

// View is guest.View for a snapshot of the app. Its argument is checked like that of a procedure.
func View[In, Out any](
	name string, o Options, f func(context.Context, txn.Reader, In) (Out, error), limits ...guest.Option,
) {
	guest.View(name, declare(name, o, f), limits...)
}

// declare adds a function to the app's definition, and returns a wrapper that checks the argument before it calls f.
func declare[T, In, Out any](
	name string, o Options, f func(context.Context, T, In) (Out, error),
) func(context.Context, T, In) (Out, error) {
	functions[name] = function{Options: o}
	partition := partitionOf(reflect.TypeFor[In](), o)
	return func(ctx context.Context, tx T, in In) (out Out, err error) {
		if err = coder.Validate(&in); err == nil {
			err = partition.check(ctx, in)
		}
		if err == nil {
			return f(ctx, tx, in)
		}

		if errors.As(err, new(*shape.Error)) { // the error has a code of its own
			return out, err
		}
		issues := []map[string]string{{"path": "", "message": err.Error()}}
		return out, guest.ErrorWithData(CodeInvalid, "invalid argument: "+err.Error(), map[string]any{"issues": issues})
	}
}

// Change is a change of a record. Value is nil after a delete, and Previous is nil after an insert.
type Change[T any] struct {
	guest.Change
	Value, Previous *T
}

// Trigger registers a procedure that is called after each change of a table.
func Trigger[T any](name string, on Table[T], o Options, f func(context.Context, txn.Tx, Change[T]) error) {
	functions[name] = function{Options: o, Trigger: on.name[1:]}
	guest.Procedure(name, func(ctx context.Context, tx txn.Tx, c guest.Change) (any, error) {
		value, err1 := coder.JSON[*T]().Decode(c.Value)
		previous, err2 := coder.JSON[*T]().Decode(c.Previous)
		if err := cmp.Or(err1, err2); err != nil {
			return nil, err
		}
		return nil, f(ctx, tx, Change[T]{c, value, previous})
	})
}

// Schedule registers a procedure that is called at the times of a cron expression.
func Schedule(name, cron string, f func(context.Context, txn.Tx) error) {
	functions[name] = function{Schedule: cron, Options: Options{Internal: true}}
	guest.Procedure(name, func(ctx context.Context, tx txn.Tx, _ any) (any, error) { return nil, f(ctx, tx) })
}

// Later schedules a call of one of the app's procedures, which runs exactly once, when the delay has passed after the
// commit. A procedure can schedule itself.
func Later(tx txn.Tx, procedure string, argument any, delay time.Duration) error {
	return exec(operation{
		"op": "call.later", "function": ":" + procedure, "argument": argument, "delay": max(delay, 0).String(),
	})
}

// Definition defines a table. A field is a JSON name with a type, such as "id:integer", "buyer:string?" or
// "tags[]:string".
type Definition struct {
	Key       []string `json:"key"`
	Partition string   `json:"partition"` // the name of the key's first field; if empty, the table stays in one range
	Indexes   []Index  `json:"indexes"`
	Required  []string `json:"required"` // the names of the fields that a write must not leave missing or null
	TTL       string   `json:"ttl"`      // the default time to live, such as "30d", or "per-record"
}

// Index defines a secondary index.
type Index struct {
	Name   string   `json:"name"`
	Fields []string `json:"fields"`
	Unique bool     `json:"unique"`
	Sparse bool     `json:"sparse"` // leaves out the records in which one of the fields is missing
}

// Table is a table with records of type T. Its writes also update its indexes, and return a *Refusal for a duplicate.
type Table[T any] struct {
	name, ttl string
	key       []string
}

// NewTable declares a table.
func NewTable[T any](name string, d Definition) Table[T] {
	fields := slices.Concat(d.Key, d.Required)
	for _, x := range d.Indexes {
		fields = append(fields, x.Fields...)
	}
	for _, field := range fields {
		path, _, _ := strings.Cut(field, ":")
		if !coder.HasField(reflect.TypeFor[T](), strings.TrimSuffix(path, "[]")) {
			panic("locus guest: table " + name + ": " +
				coder.TypeName[T]() + " has no field with the JSON name " + path)
		}
	}

	declared["tables"] = append(declared["tables"], struct {
		Name string `json:"name"`
		Definition
	}{name, d})
	return Table[T]{name: ":" + name, key: d.Key}
}

// WithTTL returns a handle whose writes give records a time to live.
func (t Table[T]) WithTTL(ttl time.Duration) Table[T] { return Table[T]{t.name, ttl.String(), t.key} }

// Get returns the record with a primary key, or nil.
func (t Table[T]) Get(tx txn.Reader, key ...any) (*T, error) {
	return do[*T](operation{"op": "table.get", "table": t.name, "key": key})
}

// GetMany returns the record, or nil, for each primary key.
func (t Table[T]) GetMany(tx txn.Reader, keys ...[]any) ([]*T, error) {
	return do[[]*T](operation{"op": "table.get_many", "table": t.name, "keys": append([][]any{}, keys...)})
}

// Insert adds a record whose primary key is not taken.
func (t Table[T]) Insert(tx txn.Tx, record T) error {
	return exec(operation{"op": "table.insert", "table": t.name, "record": &record, "ttl": t.ttl})
}

// Put adds or replaces a record. It keeps the stored fields that T lacks, which other code may have added.
func (t Table[T]) Put(tx txn.Tx, record T) error {
	text, err := coder.JSON[*T]().Encode(&record)
	if err != nil {
		return err
	}

	// Take the primary key from the encoded record. The name of a key field may be a path with dots.
	var key []json.RawMessage
	for _, field := range t.key {
		value := text
		for name := range strings.SplitSeq(strings.Split(field, ":")[0], ".") {
			value = rawjson.ObjectOf(value)[name]
		}
		key = append(key, value)
	}

	// Carry over the stored fields that T lacks. An error of the get is ignored, because the put reports it too.
	stored, _ := do[json.RawMessage](operation{"op": "table.get", "table": t.name, "key": key})
	if old, err := coder.JSON[*T]().Decode(stored); err == nil && old != nil {
		text = rawjson.KeepUnknown[T](stored, old, text)
	}
	return exec(operation{"op": "table.put", "table": t.name, "record": json.RawMessage(text), "ttl": t.ttl})
}

// ReplaceFields gives some fields exactly these values. It returns the new record, or a *Refusal if there is none.
func (t Table[T]) ReplaceFields(tx txn.Tx, fields map[string]any, key ...any) (T, error) {
	return do[T](operation{"op": "table.replace_fields", "table": t.name, "key": key, "set": fields, "ttl": t.ttl})
}

// Update is like ReplaceFields, but applies a JSON merge patch: maps and structs are merged, and nil removes a field.
func (t Table[T]) Update(tx txn.Tx, set map[string]any, key ...any) (T, error) {
	return do[T](operation{"op": "table.update", "table": t.name, "key": key, "set": set, "ttl": t.ttl})
}

// Delete removes a record, and reports whether there was one.
func (t Table[T]) Delete(tx txn.Tx, key ...any) (bool, error) {
	return do[bool](operation{"op": "table.delete", "table": t.name, "key": key})
}

// Query selects records in the order of the primary key or an index. The bounds apply to the field after those in
// Equal. A bound that is a nil pointer is an error, because it would select all records.
type Query struct {
	Index                        string
	Equal                        []any
	From, After, Through, Before any
	Reverse                      bool
	Limit, Offset                int
	Cursor                       string // the Next of the previous page
}

// query runs an operation on the records that q selects.
func query[R any](op, table string, q Query) (result R, _ error) {
	for _, bound := range []any{q.From, q.After, q.Through, q.Before} {
		if bound != nil && !reflect.Indirect(reflect.ValueOf(bound)).IsValid() {
			return result, errors.New("a bound of the query is a nil pointer; to leave a bound out, do not set it")
		}
	}
	return do[R](operation{
		"op": op, "table": table, "index": q.Index, "equal": q.Equal,
		"from": q.From, "after": q.After, "through": q.Through, "before": q.Before,
		"reverse": q.Reverse, "limit": q.Limit, "offset": q.Offset, "cursor": q.Cursor,
	})
}

// Page is a part of the records that a query selects.
type Page[T any] struct {
	Records []T    `json:"records"`
	Next    string `json:"next,omitempty"` // is set if more records may follow
}

// List returns one page, by default of up to 100 records. Scan yields the records of all pages.
func (t Table[T]) List(tx txn.Reader, q Query) (Page[T], error) {
	return query[Page[T]]("table.list", t.name, q)
}

// Scan yields the records that a query selects, up to its Limit if that is not 0. An error ends the sequence.
func (t Table[T]) Scan(tx txn.Reader, q Query) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		next := q // a copy, so that the sequence can be used again
		left := cmp.Or(q.Limit, math.MaxInt)
		for left != 0 {
			next.Limit = min(left, scanPage)
			page, err := t.List(tx, next)
			if err != nil {
				yield(*new(T), err)
				return
			}

			for _, record := range page.Records {
				if !yield(record, nil) {
					return
				}
			}
			if page.Next == "" {
				return
			}
			next.Cursor = page.Next
			left -= len(page.Records)
		}
	}
}

// scanPage is the number of records that Scan reads at once.
const scanPage = 100

// Count returns the number of records that a query selects.
func (t Table[T]) Count(tx txn.Reader, q Query) (int, error) {
	return query[int]("table.count", t.name, q)
}

// Queue is a queue with payloads of type T. A []byte is stored as it is, and any other payload as JSON. If that JSON is
// a string, as for a time.Time, the job has the string itself, without quotes.
type Queue[T any] struct{ name string }

// NewQueue declares a queue.
func NewQueue[T any](name string) Queue[T] {
	declared["queues"] = append(declared["queues"], name)
	return Queue[T]{name}
}

// Enqueue adds a job that is due after a delay.
func (q Queue[T]) Enqueue(tx txn.Tx, payload T, delay time.Duration) error {
	field := "payload"
	if _, ok := any(payload).([]byte); ok {
		field = "payload_base64"
	}
	return exec(operation{"op": "queue.enqueue", "queue": q.name, field: &payload, "delay": max(delay, 0).String()})
}

// Ack deletes a job, or returns a *Refusal if its delivery has ended.
func (q Queue[T]) Ack(tx txn.Tx, receipt string) error {
	return exec(operation{"op": "queue.ack", "queue": q.name, "receipt": receipt})
}

// Counter is an integer, or one for each key. It starts at 0. The elements of a key have the types of package tuple.
type Counter struct{ prefix []byte }

// NewCounter declares a counter.
func NewCounter(name string) Counter {
	declared["counters"] = append(declared["counters"], name)
	return Counter{tuple.MustPack(nil, 3, name)}
}

// Add adds to the counter at the commit, without a conflict.
func (c Counter) Add(tx txn.Tx, n int64, key ...any) error {
	if slices.ContainsFunc(key, isNaN) {
		return errNaN
	}
	return tx.Add("", slices.Concat(c.prefix, tuple.MustPack(key...)), n)
}

// Get returns the value of the counter.
func (c Counter) Get(tx txn.Reader, key ...any) (int64, error) {
	if slices.ContainsFunc(key, isNaN) {
		return 0, errNaN
	}
	value, found, err := tx.Get("", slices.Concat(c.prefix, tuple.MustPack(key...)))
	if !found {
		return 0, err
	}
	return strconv.ParseInt(string(value), 10, 64)
}

// errNaN refuses a key under which all invalid IDs would share one counter.
var errNaN = errors.New("the key of a counter cannot contain NaN")

func isNaN(element any) bool {
	v := reflect.ValueOf(element)
	return v.CanFloat() && math.IsNaN(v.Float())
}

// Refusal says why an operation was refused. The operation has written nothing, so the procedure can go on.
type Refusal struct {
	Code    string // a code of the HTTP API, such as "duplicate", "record_not_found" or "not_owner"
	Message string
	Index   string // the unique index that has a duplicate, unless that is the primary key
}

func (r *Refusal) Error() string { return r.Message }

// operation is the argument of the host function tx_do. It names no transaction, because a guest has only one at a
// time, which the host knows.
type operation map[string]any

// do lets the host carry out an operation, and decodes its result or its *Refusal.
func do[R any](op operation) (result R, err error) {
	text, err := coder.JSON[operation]().Encode(op)
	if err != nil {
		return result, err
	}
	answer, refused, err := bare.Do(text)
	if err != nil {
		return result, err
	}

	if refused {
		refusal, err := coder.JSON[Refusal]().Decode(answer)
		return result, cmp.Or[error](err, &refusal)
	}
	return coder.JSON[R]().Decode(answer)
}

func exec(op operation) error {
	_, err := do[struct{}](op)
	return err
}
