// Package prompt is the part of "locus shell" that does not depend on Locus. It reads lines from a terminal with an
// editor, or from a file without one; splits them into words; keeps the history; and writes text without control
// characters to the terminal.
//
//	Input ── a line ──> Split ── words ──> cmd/locus runs them ──> Writer ──> terminal
//	  └── History                                            └──> Pipe ────> a program of the user's
//
// Words are quoted as in a POSIX shell, and nothing in them is expanded: there are no variables, patterns,
// substitutions or home directories.
//
// Start reading at input.go.
package prompt
