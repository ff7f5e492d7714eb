//go:build integration

// Package tables tests tables on a node: their indexes, backfills, checks, repairs and partitions.
//
// Most files use Go types, through package table. Those whose names begin with "spec" use definitions and records in JSON,
// through package tableclient, as the command line and the HTTP API do.
package tables
