// Package terminal groups the packages that commands use to print results, show progress and prompt the user.
package terminal
