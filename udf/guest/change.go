package guest

import "github.com/locuskv/locus/udf/guest/bare"

// Change is the argument of a trigger's function: one write of one key. Such a function is an ordinary read-write function or
// procedure in the JSON codec:
//
//	guest.ReadWrite("index", func(_ context.Context, tx guest.Tx, c guest.Change) (any, error) { ... })
//
// Its fields, which bare.Change describes, are Key []byte, Value []byte, Deleted bool, Previous []byte,
// Timestamp shape.Timestamp, Expires shape.Timestamp, Retried bool and Truncated bool.
type Change bare.Change
