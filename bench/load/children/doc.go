// Package children runs child processes for a benchmark: servers that run until they are killed, and programs that end
// by themselves.
//
// What it guarantees:
//
//   - No process outlives its Group: Close kills them all, waits, and removes the group's directory. Package
//     internal/base/child says what holds for the processes themselves. If the parent dies by SIGKILL, the directory stays.
//   - When the context ends, a program that Run waits for gets an interrupt first, so that it can clean up. It is
//     killed if that takes too long.
//
// The log of a server is a file in the group's directory.
//
// Start reading at Group.
package children
