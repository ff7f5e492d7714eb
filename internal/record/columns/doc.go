// Package columns decodes fields of records into typed columns, so that a value is parsed once however many queries and
// functions read it.
//
//	packed batches --Builder (one pass over each value)--> a Column for each Field --Block--> Accumulator, Mapping
//	one record     --Extractor--> a Value for each Field
//
// A column loses nothing that a query can observe: it distinguishes missing fields from nulls and integers from floats,
// and its records may have different types. The value of a field depends only on its record, and not on the other
// fields or records that are decoded with it, so columns that were built separately can be combined.
//
// JSON is validated only as far as is necessary to find the fields. Of duplicate members, the first is used.
//
// Start reading at Block and Column.
package columns
