//go:build integration

// Package oversize sends every route of a node an oversized array, string and nesting, and bounds what the node
// allocates for them. The routes come from the node's own descriptions, so a new route is covered without a change here.
//
// The tests measure the allocations of the whole process, so none of them may run in parallel.
package oversize
