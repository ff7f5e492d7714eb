// Command locus is the one binary of Locus: the node ("start"), the demonstration ("demo"), and the client tool (all
// other commands).
//
// The commands are in internal/commands, what they share is in internal/cli, and their end-to-end tests are in
// internal/e2e.
//
// A command writes its answer to standard output and everything else to standard error. One that fails prints one line
// on standard error and ends with the exit status that package cli defines for the failure.
package main
