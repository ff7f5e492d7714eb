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
// Start reading at Open, then recordReader and Template.
package importer
