// Package parquetfile converts between Parquet files and records. The library parquet-go encodes and decodes pages.
//
//	file ── plainPages ── cursor (of each column) ── assembler ── Reader ── a JSON object, or an exported record
//	records ── Writer ──┬── shape (the types of all fields) ──┬── shredder ── file
//	                    └── spool ────────────────────────────┘
//
// Guarantees: a Reader returns every row of a file or an error, and never panics. It holds the footer, and one page and
// one dictionary of each column. A file of a Writer gives its records back byte for byte: the Writer assembles each row
// as a Reader will, and adds the original value to the row if the result differs. So the text that the assembler makes
// of the types of an export is a stored format, which must not change without a new exportVersion.
//
// Start reading at Open and NewWriter.
package parquetfile
