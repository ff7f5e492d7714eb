//go:build integration

// Package cluster tests nodes as their clients see them: limits, errors, streams, logs and metrics. Tests that look
// inside a node, or need its private options, are in package server.
package cluster
