package guest

import (
	"context"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest/bare"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Procedure registers a function that is a whole transaction over the keyspaces named by the options Keyspaces and
// ReadKeyspaces. A call is strictly serializable and takes effect exactly once. The node runs f again after a conflict,
// so f must have no side effects outside tx. If f returns an error, nothing is written.
//
// tx works with the packages table, queue and lock, and with txn.PutTTL and txn.Send. A module that uses tables, TTLs
// or messages needs cluster version 14.
func Procedure[In, Out any](name string, f func(context.Context, txn.Tx, In) (Out, error), options ...Option) {
	refuseNil(name, f == nil)
	codec := shape.Collect(options).Codec
	bare.HandleProcedure(name, codec, withCodec(name, codec, f), options...)
}

// View registers a function that reads one snapshot of the keyspaces named by the options Tables and Keyspaces. It sees
// every write that was acknowledged before the call, never conflicts, and delays no writer. Clients can subscribe to it.
// It takes the options of a procedure, and needs cluster version 17.
func View[In, Out any](name string, f func(context.Context, txn.Reader, In) (Out, error), options ...Option) {
	refuseNil(name, f == nil)
	codec := shape.Collect(options).Codec
	bare.HandleView(name, codec, withCodec(name, codec, f), options...)
}

// withCodec returns f as a function of an encoded argument, with an encoded result.
func withCodec[T, In, Out any](
	name string, codec shape.Codec, f func(context.Context, T, In) (Out, error),
) func(context.Context, T, []byte) ([]byte, error) {
	in, out := argumentOf[In](name, codec), resultOf[Out](name, codec)
	return func(ctx context.Context, tx T, arg []byte) ([]byte, error) {
		v, err := decodeArgument(name, in, arg)
		if err != nil {
			return nil, err
		}
		r, err := f(ctx, tx, v)
		if err != nil {
			return nil, err
		}
		return out.Encode(r)
	}
}

// Keyspaces lets a procedure read and write keyspaces. A name such as "shop-*" stands for all names with that prefix.
// The options Reads and Writes apply in each keyspace.
func Keyspaces(names ...string) Option { return bare.Keyspaces(names...) }

// ReadKeyspaces is like Keyspaces, but does not allow writes or GetForUpdate.
func ReadKeyspaces(names ...string) Option { return bare.ReadKeyspaces(names...) }

// Tables is Keyspaces for the records and the indexes of tables, such as "orders" or "box:seats". Partitioned tables
// share their keyspaces, so the procedure can also access the other tables there.
func Tables(names ...string) Option { return shape.TablesOption(names) }

// AsCaller lets a procedure do only what its caller could do in a transaction of its own. Without it, the grant to
// execute the procedure is enough for all that the procedure does, whichever keys the argument names.
func AsCaller() Option { return shape.AsCaller }

// CallInfo describes the call of the procedure that ctx was passed to, also in a native procedure. Key is the home key,
// and Timestamp is a time before the commit. Caller is the user, or "?" on a node of a release before cluster version 14.
// For other contexts it returns the zero Info.
func CallInfo(ctx context.Context) Info { return bare.CallInfo(ctx) }
