// Package operators executes queries on the nodes: it filters, groups and aggregates the records of a span, or projects
// them. It does so with built-in functions that every node has: a range function for aggregation, a map function for
// projection, and a range function that describes records. So queries have everything that other runs have: a single
// timestamp, progress, continuations, explain, and the scan cache.
//
//	Query --compile--> plan (once per query and node) --> accumulator per range part --Encode--> gateway: Merge, Result
//	        | parser of expr-lang/expr                     | columns of the fields that the plan reads (package columns),
//	        +- a tree of nodes, for a subset of its syntax +- from the scan cache or decoded from packed records
//
// Expressions are evaluated on a chunk of up to 1,024 records at a time: each node computes a vector of values for a
// selection of the rows. Filters, windows and joins use the same nodes on chunks of one record.
//
// What it guarantees:
//   - Counts, groups, minima and maxima are exact, and so are sums, means and variances of integers. They depend
//     neither on the order of merges nor on how the data is split. Sums of floats may differ in the last bits.
//   - Quantiles, distinct counts and the counts of frequent values are approximate, within the errors that their
//     columns state. Quantiles depend only on the data. The counts of frequent values are exact if there are few
//     different values, and otherwise depend on how the data is split. The exact variants of quantiles and distinct
//     counts keep every different value, within the limit on memory (exact.go).
//   - A missing value is null, and aggregates skip nulls, as in SQL. A value of the wrong type is treated as null and
//     counted (api.QueryResult.Skipped).
//   - An invalid expression is refused with the position of the error. The cost of an expression per record is bounded
//     (expression.go), and so is the memory of the groups (plan.go).
//   - A record costs no allocation, unless it begins a new group, a field has escapes, or an expression converts
//     non-ASCII characters or extracts with a regular expression, or an exact aggregate meets a new value, or a
//     value is converted to its declared type.
//
// The virtual machine of expr-lang/expr would allocate for each comparison, and has built-in functions that cannot be
// disabled. Single records have no evaluator of their own, because two evaluators could disagree about nulls and types.
// Frequent values use Misra-Gries because its error bound is guaranteed, whereas that of a count-min sketch is
// probabilistic.
//
// Expressions over aggregates and the condition on groups are evaluated once for each finished group (derived.go).
// The fields of a table are compared by their declared types (declared.go).
// upgrade.go keeps nodes of different releases from answering one query in different ways.
//
// A Pipeline is a query whose groups or rows need not fit into memory, and that may have joins. This package makes rows of
// records, with keys by which they are to be sorted (pipeline.go). Package server/pipeline moves and sorts them.
//
// What it never does: it does not validate JSON beyond the fields that a query names, and does not use the virtual
// machine of expr-lang/expr.
//
// Start reading at Functions, then plan.go, accumulator.go, expression.go and evaluator.go.
package operators
