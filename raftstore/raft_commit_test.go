package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// Followers learn of a commit at the next tick. If that tick sends heartbeats, no other message is needed.
func TestAHeartbeatAnnouncesACommit(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.commitAtOnce, o.HeartbeatTicks = false, 2 })
	c.tick(30)
	empty := 0
	c.lose = func(l testMessage) bool {
		if m, err := decodeMessage(l.env.Message); err == nil && m.GetType() == raftpb.MsgApp && len(m.Entries) == 0 {
			empty++
		}
		return false
	}
	for range 8 { // fewer than Options.IdleTicks
		c.ok(testRange, put("a", "1"))
		c.tick(1)
		for _, n := range c.nodes {
			require.Equal(t, c.info(testRange, 1).Applied, c.info(testRange, n.id).Applied)
		}
	}
	require.Equal(t, 2*4, empty, "two followers, at the four ticks without a heartbeat")
}
