package bare

import (
	"context"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/shape"
)

// ProcedureFunc serves one run of a procedure. arg and the result are those of a CallFunc.
type ProcedureFunc func(ctx context.Context, tx txn.Tx, arg []byte) (result []byte, err error)

// ProcedureHost is a Host with which Invoke can run procedures.
type ProcedureHost interface {
	Host
	Transaction() txn.Tx
}

// HandleProcedure registers a procedure. It panics as Handle does.
func HandleProcedure(name string, codec Codec, f ProcedureFunc, options ...Option) {
	handleTransaction(entryOf(name, shape.KindProcedure, codec, options), f)
}

// ViewFunc serves one run of a view. arg and the result are those of a CallFunc.
type ViewFunc func(ctx context.Context, tx txn.Reader, arg []byte) (result []byte, err error)

// HandleView registers a view. It panics as Handle does.
func HandleView(name string, codec Codec, f ViewFunc, options ...Option) {
	handleTransaction(entryOf(name, shape.KindView, codec, options), func(ctx context.Context, tx txn.Tx, arg []byte) ([]byte, error) {
		return f(ctx, shape.ReaderOf(tx), arg)
	})
}

func handleTransaction(e shape.Entry, f ProcedureFunc) {
	register(function{Entry: e, call: func(call *Tx, arg []byte) ([]byte, error) {
		tx := importedTx(call)
		if h, ok := call.host.(ProcedureHost); ok {
			tx = h.Transaction()
		}
		if tx == nil {
			return nil, &shape.Error{Message: "this host can't run procedures"}
		}
		return f(shape.WithInfo(context.Background(), call.Call), tx, arg)
	}})
}

// Keyspaces lets a procedure read and write keyspaces, like guest.Keyspaces.
func Keyspaces(names ...string) Option { return shape.KeyspacesOption(names, false) }

// ReadKeyspaces lets a procedure read keyspaces, like guest.ReadKeyspaces.
func ReadKeyspaces(names ...string) Option { return shape.KeyspacesOption(names, true) }

// CallInfo describes the call of a procedure, like guest.CallInfo.
func CallInfo(ctx context.Context) shape.Info { return shape.InfoOf(ctx) }
