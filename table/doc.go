// Package table stores Go structs as JSON records with a primary key and secondary indexes.
//
// It is a typed interface to the tables that the command line, the HTTP API and procedures in other languages also use. The
// cluster stores a table's definition, and each write maintains the indexes that it finds there, whether or not the
// program declares them.
//
// Reads and writes take a txn.Reader or txn.Tx, so they work in client transactions, views and procedures. Operations
// that need many transactions take a Runner. Package tabledb provides one, and creates the keyspaces; this package does
// not depend on the client, and can be compiled into WebAssembly modules.
//
// A write that fails with an error of this package has written nothing, so the transaction can continue. Uniqueness is
// checked at each write: to swap two unique values, first move one of them aside.
//
// Records are encoded by package encoding/json. In a field of type any, an integer that a float64 cannot hold is read
// as a json.Number. A string that is not UTF-8 is refused with ErrInvalid, so keep such bytes in a []byte.
//
// Start with Define. The guide is docs/guide/tables.md.
package table
