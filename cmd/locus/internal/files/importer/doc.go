// Package importer turns a file of records into keys and values.
//
// A file is a table (CSV and its relatives), JSON, or lines of plain text; the beginning of its text tells which. Each
// record becomes one JSON object (its value) and one key, made from its fields by a Template such as
// "origin/date:10/seq".
//
//	input.File ── Reader ── Record ──┬── Value: JSON object
//	 (Source)     │                  └── Keyer(Template) ── key
//	              ├── table       rows, with types by column
//	              ├── jsonReader  objects: lines, over several lines, in arrays
//	              └── lineReader  {"line": "..."}
//
// Guarantees: records come in file order, "seq" counts in that order, and an error names the record or line that it is
// about. The package never writes to a cluster and never holds more than one record, plus one counter for each distinct
// prefix that "seq" counts under (at most MaxPrefixes).
//
// Imports infer types per column, and never guess an encoding. Inferring per value would turn the IDs 7d12 and 3e10
// into a string and a number. Legacy encodings accept almost any bytes, so a wrong guess would go unnoticed. Keys come
// from a template, because anything that needs an expression language takes about ten lines of Go.
//
// Start reading at Open, then recordReader and Template.
package importer
