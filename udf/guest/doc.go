// Package guest is the Go SDK for WebAssembly functions. Its types are the same as those of package udf, so one
// function body can be compiled into a node and built into a guest:
//
//	package main
//
//	import (
//		"context"
//
//		"github.com/locuskv/locus/udf/guest"
//	)
//
//	func init() {
//		guest.Pure("square", func(_ context.Context, x int32) (int64, error) { return int64(x) * int64(x), nil })
//	}
//
//	func main() {}
//
// Build it with the standard toolchain, and register the file:
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -trimpath -ldflags="-s -w" -o square.wasm
//	locus fn register square square.wasm
//
// "locus fn new --lang go NAME" creates a project that includes a copy of this SDK. "locus fn test" runs the built
// module on the records of a file.
//
// Options restrict which keys a function may access, and set limits below those of the node. Reads and Writes take key
// prefixes. A call that accesses any other key fails.
//
//	guest.ReadWrite("transfer", transfer, guest.Reads("accounts/"), guest.Writes("accounts/"), guest.MaxResult(64))
//
// A read-only or read-write function works on the key that the caller names, and on other keys of the same group. Tx
// has the methods Get, GetMany, Scan, Put, PutTTL, Delete and Rand, and Call, which returns the key and the timestamp:
//
//	guest.ReadWrite("append", func(_ context.Context, tx guest.Tx, item string) (int, error) {
//		var list []string
//		if old, found, err := tx.Get(tx.Call().Key); err != nil {
//			return 0, err
//		} else if found && json.Unmarshal(old, &list) != nil {
//			return 0, guest.Error(1, "the value is no list")
//		}
//		list = append(list, item)
//		value, err := json.Marshal(list)
//		if err != nil {
//			return 0, err
//		}
//		return len(list), tx.Put(tx.Call().Key, value)
//	})
//
// A range function has four parts: Init returns an empty accumulator, Add adds a batch of records to it, Merge merges
// the accumulators of two ranges, and Result computes the result. A struct declares the JSON fields that it needs, and the
// node extracts them. This one counts the flights whose delay is more than 15 minutes, and does not use its argument:
//
//	type flight struct {
//		Delay int `json:"delay"`
//	}
//
//	guest.RangeRows("late", guest.RowAggregate[any, flight, int, int]{
//		Init: func(any) (int, error) { return 0, nil },
//		Add: func(_ context.Context, late int, flights []flight) (int, error) {
//			for _, f := range flights {
//				if f.Delay > 15 {
//					late++
//				}
//			}
//			return late, nil
//		},
//		Merge:  func(a, b int) (int, error) { return a + b, nil },
//		Result: func(late int) (int, error) { return late, nil },
//	})
//
// Range and Map pass the keys and values themselves, for records that are not JSON or fields that are not known in
// advance. Field then reads one JSON field, in a small part of the time that json.Unmarshal takes:
//
//	delay, err := guest.Field[int](value, "delay")
//
// A map function has no single result. It emits any number of outputs, which are streamed to the caller. This one is for
// keys that are UTF-8: with any other key, emit returns an error, and the run fails. Outputs of type []byte take all
// keys. MapRows is the form that takes structs.
//
//	guest.Map("find", func(_ context.Context, text string, b guest.Batch, emit func(string) error) error {
//		for key, value := range b.All() {
//			if bytes.Contains(value, []byte(text)) {
//				if err := emit(string(key)); err != nil {
//					return err
//				}
//			}
//		}
//		return nil
//	})
//
// "go doc" shows the fields and methods of Aggregate, Tx, Reader, Batch and Info.
//
// Log and Logf write to the log of the call. "locus fn logs" shows the log, and the caller of a call that fails gets
// its last lines with the error.
//
// Register functions in init functions, because the host never calls main. A module may have several functions.
// "locus fn register FILE" registers all of them under their names. A call without an argument passes null, which
// decodes to the zero value.
//
// What it guarantees: arguments and results are encoded as JSON, or passed unchanged with the option Raw. No text is
// changed: one that JSON can't carry fails the call. If a function returns an error, the call writes nothing, and the
// caller gets the error, with its code if Error made it. A panic fails only the call.
//
// What it never does: it gives a function no files, no network, no environment, and no clock but Info.Timestamp.
// A retry draws the same numbers from Tx.Rand and crypto/rand, but not from math/rand. In range and map functions,
// another run with the same argument and batch may repeat them too. A scan returns the keys of the call's group alone,
// whatever span it names. The package keeps no state between calls. Global variables live as long as the instance,
// which serves the calls of one user and, in an app, one partition.
//
// The package also compiles on other systems than wasip1, where package guesttest runs the functions in tests. Package
// bare is the SDK without JSON, for guests that must be small. docs/reference/abi.md describes guests in other languages.
package guest
