// Package output formats the answers of commands: aligned tables, JSON, CSV, and keys in the form that the user has
// chosen.
//
// A Table holds its rows until it is written, so it is for answers of a bounded size. Scans write line by line. Nothing
// here uses colors or depends on the terminal, so the output is the same in a pipe.
package output
