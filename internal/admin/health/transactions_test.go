package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestOldTransactions: a transaction with parts on two nodes counts once, and the last report of a silent node does not count.
func TestOldTransactions(t *testing.T) {
	nodes := []client.NodeInfo{
		{State: "up"},
		{State: "suspect", OldTransactions: &client.OldTransactions{IDs: []string{"c"}, Ranges: []client.RangeID{3}}},
		{State: "up", OldTransactions: &client.OldTransactions{IDs: []string{"a"}, Ranges: []client.RangeID{9}}},
		{State: "up", OldTransactions: &client.OldTransactions{IDs: []string{"a"}, Ranges: []client.RangeID{7}}},
		{State: "up", OldTransactions: &client.OldTransactions{IDs: []string{"b"}, Ranges: []client.RangeID{7}, More: true}},
	}
	require.Empty(t, oldTransactions(nodes[:2]))
	require.Contains(t, Warnings(client.Status{}, nil, nodes[:4])[0].Lines[0], "1 transaction is older than 10 s, with locks or undelivered writes in range 7 9:")
	require.Contains(t, Warnings(client.Status{}, nil, nodes)[0].Lines[0], "at least 2 transactions are")
}
