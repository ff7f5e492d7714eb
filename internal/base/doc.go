// Package base groups the packages that know nothing of a key-value store: assertions, retries, containers, clocks,
// files and processes. They import only each other.
package base
