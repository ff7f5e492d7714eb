//go:build integration

// Package cluster tests nodes as their clients see them: limits, errors, transactions, logs and metrics. Tests that look
// inside a node, or need its private options, are in package server.
package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

// testTimeout is how long tests wait for a condition, in fake time.
const testTimeout = 2 * time.Minute

// startNode starts a node with the given functions, and returns a client of it.
func startNode(t *testing.T, functions ...udf.Function) *client.DB {
	t.Helper()
	return locustest.New(t, locustest.Functions(functions...)).DB
}

func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	require.Eventually(t, f, testTimeout, 5*time.Millisecond, what)
}
