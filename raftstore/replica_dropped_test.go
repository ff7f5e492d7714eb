package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// Rule L50: a recovery can undo a drop, and the leaseholder must then accept writes without a restart.
func TestL50AReportLapsesWithTheDriverTerm(t *testing.T) {
	term := uint64(3)
	write := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: keys.Layout{ID: 7}.Encode([]byte("k"))}}}
	req := &locuspb.Request{Op: &locuspb.Request_Write{Write: write}}

	var f dropFence
	f.note(&Options{DriverTerm: func() uint64 { return term }}, 7)
	require.ErrorAs(t, f.check(req), new(*api.KeyspaceNotFoundError))
	term++
	require.NoError(t, f.check(req))
}
