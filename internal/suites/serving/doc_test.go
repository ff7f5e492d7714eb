//go:build integration

// Package serving tests how nodes serve reads, queries and calls: while links are cut and nodes hang or crash, from cached
// columns of data that changes, and from the history of an hour.
package serving
