// Package app declares an app in Go: its tables, queues, counters and functions. "locus deploy" creates what a module
// declares.
//
//	var seats = app.NewTable[Seat]("seats", app.Definition{Key: []string{"id"}})
//
//	func init() { app.Procedure("reserve", app.Options{}, reserve) }
//
// Declarations belong in package variables and init functions, and panic if they are invalid. The node carries out
// the operations, so they work only in WebAssembly: test an app with "locus fn test" or package locustest, and not with
// package guesttest.
package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"time"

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
// fails if Validate or the decoding of In changes the partition in the JSON of In.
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
			err = partition.check(ctx, &in)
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
	_, err := LaterWithID(tx, procedure, argument, delay)
	return err
}

// LaterWithID is like Later, and also returns the ID that Cancel takes.
func LaterWithID(tx txn.Tx, procedure string, argument any, delay time.Duration) (string, error) {
	return create(operation{
		"op": "call.later", "function": ":" + procedure, "argument": argument, "delay": max(delay, 0).String(),
	})
}

// Cancel cancels a later call, unless it has already committed.
func Cancel(tx txn.Tx, id string) error {
	return exec(operation{"op": "call.cancel", "id": id})
}
