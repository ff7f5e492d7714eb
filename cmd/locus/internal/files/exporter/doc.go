// Package exporter writes the records of a keyspace to a file that "locus import" reads.
//
//	client.Scan ── recordtext.Append ── File ──┬── a new name beside the file's ── sync ── rename
//	                    (a line)               └── a pipe, a device, standard output
//
// A record is one line: a JSON object with the fields of "locus scan --output json". Package importer reads it back
// byte for byte (importer.Exported). In the format Parquet, package parquetfile takes the place of recordtext.
//
// Guarantees: a file has its name only when it is complete and on the disk, and it replaces no other file unless the
// user wants that. An export into a pipe that fails ends with a line that the importer refuses, because the program
// behind the pipe can't see how this one ended. No line is longer than the importer accepts (see recordtext.Append).
//
// Start reading at Run.
package exporter
