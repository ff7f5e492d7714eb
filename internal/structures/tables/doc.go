// Package tables is the one implementation of tables: JSON records with a primary key and secondary indexes. Package
// table is its typed interface for Go programs, and package txops offers it to other languages.
//
// All keys are tuples. A plain table, such as "users", has two keyspaces of its own:
//
//	users           (primary key...)                          the record
//	users-indexes   (0, ...)                                  the definition, backfill positions, the quarantine
//	                (index ID, values..., primary key...)     an index entry
//
// A partitioned table, such as "box:seats", shares its keyspaces with other tables. The first field of its primary key is
// the partition p, whose keys form a group. An index that begins with this field is local:
//
//	box             (p, "seats", rest of the primary key...)  the record
//	                (p, 0, "seats")                           the partition's copy of the definition
//	                (p, 1, "seats", index ID, ...)            an entry of a local index
//	                (null, 0, "seats")                        the definition
//	box-indexes     ("seats", ...)                            the rest, as in a plain table
//
// A colocated table has such a name too, but lies in the reserved partition null, and needs no copies. Only the stored
// definition tells the two layouts apart, so an operation takes its areas from there. move.go leads from one to the other.
//
//	box             (null, "seats", primary key...)           the record
//	                (null, 1, "seats", index ID, ...)         an entry of any index
//
// A write changes the record and its entries in the caller's transaction. It reads the stored definition there too, so
// it is ordered before or after the addition of an index: the backfill sees the earlier writes, and the later ones
// maintain the index. copies.go explains how a partition gets by with its copy.
//
// "locus fn new" copies this package into projects, so it must not depend on the client. Start with table.go.
package tables
