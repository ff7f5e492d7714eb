// Package table stores Go structs as JSON records with a primary key and secondary indexes.
//
// A table uses two range-partitioned keyspaces:
//
//	users           (primary key...)                        the record, as a JSON object
//	users-indexes   (0, ...)                                the definition, backfill positions, the quarantine
//	                (index ID, values..., primary key...)   an index entry
//
// Reads and writes take a txn.Reader or txn.Tx, so they work in client transactions, views and procedures. A write
// changes the record and its index entries in that transaction. It also reads the stored definition, so every write is
// ordered before or after the addition of an index: the backfill sees the earlier writes, and the later ones maintain
// the index themselves.
//
// Operations that need many transactions take a Runner. Package tabledb provides one, and creates the keyspaces; this
// package does not depend on the client, and can be compiled into WebAssembly modules.
//
// Start with Define. The guide is docs/guide/tables.md.
package table
