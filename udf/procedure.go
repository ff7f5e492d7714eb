package udf

import (
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Procedure declares a function that is a whole transaction over the keyspaces named by the options Keyspaces and
// ReadKeyspaces. A call is strictly serializable and takes effect exactly once. The node runs f again after a conflict,
// so f must have no side effects outside tx. If f returns an error, nothing is written. Inline makes calls that stay in
// one range much cheaper.
func Procedure[In, Out any](name string, f func(context.Context, txn.Tx, In) (Out, error), options ...Option) Function {
	n := declare(name, KindProcedure, options)
	n.refuseNil(f == nil)
	n.procedure = call(n, f)
	return n
}

// View declares a function that reads one snapshot of the keyspaces named by the options Tables and Keyspaces. It sees
// every write that was acknowledged before the call, never conflicts, and delays no writer. Clients can subscribe to it.
// It takes the options of a procedure, and needs cluster version 17.
func View[In, Out any](name string, f func(context.Context, txn.Reader, In) (Out, error), options ...Option) Function {
	n := declare(name, KindView, append(slices.Clip(options), shape.ReadOnlyKeyspaces))
	n.refuseNil(f == nil)
	n.procedure = call(n, func(ctx context.Context, tx txn.Tx, in In) (Out, error) { return f(ctx, shape.ReaderOf(tx), in) })
	return n
}

// Keyspaces lets a procedure read and write keyspaces. A name such as "shop-*" stands for all names with that prefix.
// The options Reads and Writes apply in each keyspace.
func Keyspaces(names ...string) Option { return shape.KeyspacesOption(names, false) }

// ReadKeyspaces is like Keyspaces, but does not allow writes or GetForUpdate.
func ReadKeyspaces(names ...string) Option { return shape.KeyspacesOption(names, true) }

// Tables is Keyspaces for the records and the indexes of tables, such as "orders" or "box:seats". Partitioned tables
// share their keyspaces, so the procedure can also access the other tables there.
func Tables(names ...string) Option { return shape.TablesOption(names) }

// AsCaller lets a procedure do only what its caller could do in a transaction of its own. Without it, the grant to
// execute the procedure is enough for all that the procedure does, whichever keys the argument names. With it,
// Keyspaces also takes "*".
func AsCaller() Option { return shape.AsCaller }

// CallInfo describes the call of the procedure that ctx was passed to. Key is the home key, Caller is the user, and
// Timestamp is a time before the commit. For other contexts it returns the zero Info.
func CallInfo(ctx context.Context) Info { return shape.InfoOf(ctx) }

// ProcedureCaller is a Runnable that can run procedures and views. Native and WebAssembly functions implement it.
type ProcedureCaller interface {
	// CallProcedure runs a procedure once, and neither commits nor retries. If tx returns an error, CallProcedure returns
	// it unchanged, whatever the procedure does. After any error, the caller must discard the writes of tx.
	CallProcedure(ctx context.Context, tx txn.Tx, info Info, codec Codec, arg []byte) (Outcome, error)
}

// CallProcedure implements ProcedureCaller.
func (n *native) CallProcedure(ctx context.Context, tx txn.Tx, info Info, codec Codec, arg []byte) (Outcome, error) {
	if err := CheckCall(n, shape.TransactionKind(n.kind), codec); err != nil {
		return Outcome{}, err
	}
	g := NewProcedureGuard(n.name, &n.can, tx, 0, 0)
	g.timed = true
	ctx = shape.WithInfo(ctx, func() Info { return info })
	began := time.Now()
	sealing := &sealingTx{g, callctx.Cursors{Call: callctx.Of(ctx)}}
	result, err := n.protect(ctx, func() ([]byte, error) { return n.procedure(ctx, sealing, arg) })
	if failed := g.End(); failed != nil {
		return Outcome{}, failed
	}
	if err == nil {
		err = CheckResult(n.name, "result", &n.can, len(result))
	}
	if err != nil {
		return Outcome{}, err
	}
	return Outcome{Result: result, Fuel: nanosSince(began.Add(g.waited))}, nil
}
