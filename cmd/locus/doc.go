// Command locus is the one binary of Locus: the node ("start"), the demonstration ("demo"), and the client tool (all
// other commands).
//
// This package only assembles the command tree, in root.go, and holds the end-to-end tests. Each group of commands is a
// package below internal/ (kvcmd, jobcmd and so on), and internal/cli has what they share.
//
// A command writes its answer to standard output and everything else to standard error. One that fails prints one line
// on standard error and ends with the exit status that package cli defines for the failure.
package main
