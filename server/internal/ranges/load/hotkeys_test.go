package load

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
)

// TestHotKeys finds a key with 2% of the requests among keys that are each used once.
func TestHotKeys(t *testing.T) {
	now := time.Unix(1, 0)
	l := NewTracker(DefaultMaxRequests, 4, DefaultMinBusy, func() time.Time { return now })
	for i := range 60_000 {
		now = now.Add(time.Millisecond)
		key := fmt.Appendf(nil, "cold%d", i)
		if i%50 == 0 && i > 1000 {
			key = []byte("hot")
			l.Contended(raftstore.Contention{Range: 7, Key: key, Conflict: i%200 == 0, Waited: 100 * time.Millisecond})
		}
		l.note(&locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}}, &locuspb.Response{})
	}
	require.Len(t, l.busiest.index, topKeyCount)
	got := l.HotKeys(1, keys.Span{})
	require.Len(t, got.Busiest, 1)
	require.Equal(t, "hot", string(got.Busiest[0].Key))
	require.InEpsilon(t, 80, got.Busiest[0].Requests, 0.05)
	require.InEpsilon(t, 5, got.Contended[0].Conflicts, 0.05)
	require.InEpsilon(t, 15, got.Contended[0].Waits, 0.05)
	require.InEpsilon(t, 1.5, got.Contended[0].WaitSeconds, 0.05)
	require.Empty(t, l.HotKeys(1, keys.Span{Start: []byte("i")}).Busiest)

	now = now.Add(2 * time.Minute)
	got = l.HotKeys(1, keys.Span{})
	require.Empty(t, append(got.Busiest, got.Contended...))
}

func TestRankKeys(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	got := RankKeys([]*locuspb.HotKey{{Key: a, Waits: 4}, {Key: b, StoreId: 1, Waits: 2}, {Key: b, StoreId: 2, Conflicts: 3}}, 1)
	require.Equal(t, []*locuspb.HotKey{{Key: b, StoreId: 2, Conflicts: 3, Waits: 2}}, got)
}
