package jobs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// The left range answers before and after a merge. The right one never does, because it is frozen and then gone.
func TestJ3CountsSurviveMerges(t *testing.T) {
	left, merged := keys.Span{Start: []byte("a"), End: []byte("m")}, keys.Span{Start: []byte("a"), End: []byte("z")}
	before := &locuspb.JobPart{Span: api.SpanToProto(left), Visited: 3}
	after := &locuspb.JobPart{Span: api.SpanToProto(merged), Visited: 7}
	for _, parts := range [][]*locuspb.JobPart{{before, after}, {after, before}} {
		total := Sum(parts, merged)
		require.EqualValues(t, 7, total.Visited)
		require.True(t, total.Rest.Empty())
	}
}
