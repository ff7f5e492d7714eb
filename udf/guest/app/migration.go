package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
	"github.com/locuskv/locus/udf/internal/coder"
)

// Migration registers a procedure that a deploy runs once for each row of a table. Old is any type into which the
// stored JSON decodes, so it can have fields that T has lost. f changes the row with the methods of the table.
// Migrations run in the order of their registration. The cluster records their names, and does not run them again.
//
// A migration drops no field that Old lacks: Put keeps it, and a call that moves its row to another table fails.
func Migration[T, Old any](name string, on Table[T], f func(context.Context, txn.Tx, Old) error) {
	functions[name] = function{Options: Options{Internal: true}}
	declared["migrations"] = append(declared["migrations"], map[string]string{"name": name, "table": on.name[1:]})
	decode := coder.JSON[Old]().Decode

	guest.Procedure(name, func(ctx context.Context, tx txn.Tx, _ any) (any, error) {
		key := guest.CallInfo(ctx).Key
		stored, found, err := tx.Get("", key)
		if !found {
			return nil, cmp.Or(err, errNoRow)
		}
		row, err := decode(stored)
		if err != nil {
			return nil, err
		}

		migrating = migration{table: on.name, keep: keepUnread[Old]}
		defer func() { migrating = migration{} }()
		if err := f(ctx, tx, row); err != nil || !migrating.copied {
			return nil, err
		}

		// If the row is gone, it has moved, and only what Old has read can have arrived.
		if _, stays, err := tx.Get("", key); stays || err != nil {
			return nil, err
		}
		for field := range rawjson.Members(stored) {
			if !coder.HasField(reflect.TypeFor[Old](), string(field)) {
				return nil, fmt.Errorf("the move would drop the field %q; add it to %s", field, coder.TypeName[Old]())
			}
		}
		return nil, nil
	})
}

// migration is the state of a migration's call.
type migration struct {
	table  string
	keep   func(stored, updated []byte) ([]byte, bool) // keepUnread for the migration's row type
	copied bool                                        // the call has written a row of another table
}

// migrating is the migration that is being called, if any. A guest makes one call at a time.
var migrating migration

var errNoRow = errors.New("a migration cannot be called directly: a deploy runs it for each row")
