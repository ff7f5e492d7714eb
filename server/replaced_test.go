//go:build integration

package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
)

// TestReplacedDriverAnswersNothing: a node was paused, and another driver has changed the keyspaces meanwhile. When the
// node wakes up, its driver does not know that it was replaced. No client may take what it remembers for the present state:
// a backup, for example, would count although its keyspace was dropped and created again.
func TestReplacedDriverAnswersNothing(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(ctx context.Context, n *node, locus locuspb.LocusClient) error{
		"list": func(ctx context.Context, _ *node, locus locuspb.LocusClient) error {
			resp, err := locus.ListKeyspaces(ctx, &locuspb.ListKeyspacesRequest{})
			if err == nil && (len(resp.Keyspaces) != 2 || resp.Keyspaces[0].Name != "created") {
				err = fmt.Errorf("the keyspaces are %v", resp.Keyspaces)
			}
			return err
		},
		"look up": func(ctx context.Context, _ *node, locus locuspb.LocusClient) error {
			_, err := locus.LookupKeyspace(ctx, &locuspb.LookupKeyspaceRequest{Name: "created"})
			return err
		},
		"create": func(ctx context.Context, _ *node, locus locuspb.LocusClient) error {
			_, err := locus.CreateKeyspace(ctx, &locuspb.CreateKeyspaceRequest{Name: "dropped"})
			return err
		},
		"drop": func(ctx context.Context, _ *node, locus locuspb.LocusClient) error {
			_, err := locus.DropKeyspace(ctx, &locuspb.DropKeyspaceRequest{Name: "created"})
			return err
		},
		"fetch for this node": func(ctx context.Context, n *node, _ locuspb.LocusClient) error {
			err := n.refetchKeyspaces(ctx)
			if _, ok := n.cmap.Keyspace("created"); err == nil && !ok {
				err = errors.New("the node does not know the new keyspace")
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
				defer cancel()
				n := startNode(t, testOptions(t, t.TempDir()))
				locus := newTestClient(t, func() []*node { return []*node{n} }).locus(n)
				_, err := locus.CreateKeyspace(ctx, &locuspb.CreateKeyspaceRequest{Name: "dropped"})
				require.NoError(t, err)
				n.replaceDriver(t, func(other *placement.Driver) {
					other.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: "dropped"}, func(error) {})
					other.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: "created"}, func(*locuspb.Keyspace, error) {})
					eventually(t, "the new keyspace", func() bool {
						_, err := other.LookupKeyspace("created")
						return err == nil
					})
				})
				require.NoError(t, ask(ctx, n, locus))
			})
		})
	}
}

// replaceDriver lets another driver change the cluster's records. The node's own driver does not notice it.
func (n *node) replaceDriver(t *testing.T, change func(other *placement.Driver)) {
	t.Helper()
	info, ok := n.store.Range(ids.SystemRange)
	require.True(t, ok)
	other := n.driverHost.Open(info.Term)
	other.Driver.Start()
	eventually(t, "another driver", other.Driver.Serving)
	change(other.Driver)
	other.End()
}
