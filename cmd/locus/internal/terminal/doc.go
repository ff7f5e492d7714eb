// Package terminal groups the packages by which commands print results, show progress and ask their user.
package terminal
