// Command procedure is a guest outside an app. It links package tables, and so uses the host only for keys.
package main

import (
	"context"

	"github.com/locuskv/locus/internal/suites/tablemodel/testdata/interpreter"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
)

func init() {
	keyspaces := guest.Keyspaces("model*", "box*", "default")
	guest.Procedure("write", run[txn.Tx], keyspaces)
	guest.View("read", run[txn.Reader], keyspaces)
}

func run[T txn.Reader](_ context.Context, tx T, s interpreter.Step) (interpreter.Outcome, error) {
	if s.Detour {
		if _, _, err := tx.Get("default", []byte("far")); err != nil {
			return interpreter.Outcome{}, err
		}
	}
	return interpreter.In(tx).Run(s)
}

func main() {}
