// Package testutil groups the tools of tests and checkers. They import only base, so that the tests of every layer can
// use them.
package testutil
