// Package recordtext writes records and their parts as lines of text.
//
// Append writes a record as a line of JSON. This is the form of "locus export" and of "locus scan --output json".
// AppendExact writes it for programs, as scans by HTTP do. "locus import" reads both back byte for byte. AppendChange writes
// a change in the same form. Printable writes any bytes as a part of a line that a terminal shows.
//
// What it guarantees: every line ends where its record does, and no two keys or values are written alike.
package recordtext
