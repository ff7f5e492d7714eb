package kvclient

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
)

// noRanges is a store without replicas.
type noRanges struct{}

func (noRanges) Lookup([]byte) (raftstore.RangeInfo, bool) { return raftstore.RangeInfo{}, false }

// A node that can't read a record in time returns an error after which clients ask again. It said that the outcome was
// unknown, so Job.Wait gave up while nodes were being restarted.
func TestOwnReadsAreNeverAmbiguous(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	s := &Client{store: noRanges{}, cmap: &clustermap.Map{}, refresh: cancel}
	_, err := s.Do(ctx, []byte("k"), &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{}}})
	require.Equal(t, api.CodeUnavailable, api.CodeOf(err))
	_, err = s.Do(ctx, []byte("k"), &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{}}})
	require.Equal(t, api.CodeAmbiguous, api.CodeOf(err))
}
