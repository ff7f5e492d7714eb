// Package testutil groups the tools of tests and checkers. They import no layer but internal/base, so that the tests of
// every layer can use them.
package testutil
