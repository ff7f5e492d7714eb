package transport

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// Requests share one stream until it is full. When they were spread over both, ranges got them in smaller groups, and
// puts over twelve ranges were a tenth slower.
func TestPointStream(t *testing.T) {
	for _, c := range []struct {
		waiting [PointStreams]int32
		want    int
	}{
		{[...]int32{0, 0}, 0},
		{[...]int32{fullStream - 1, 0}, 0},
		{[...]int32{fullStream, 0}, 1},
		{[...]int32{fullStream + 2, fullStream + 1}, 1},
		{[...]int32{fullStream + 1, fullStream + 2}, 0},
	} {
		p := &peer{}
		for i, n := range c.waiting {
			p.links[i] = &link{}
			p.links[i].waiting.Store(n)
		}
		require.Equal(t, c.want, p.pointStream(), "%v", c.waiting)
	}
}

// TestFramesFitIntoAMessage: requests that a node accepts one by one are not combined into a frame that it refuses.
func TestFramesFitIntoAMessage(t *testing.T) {
	l := &link{}
	for i := range 40 {
		size := []int{10, 600 << 10, 9 << 20, api.MaxArgument}[i%4]
		l.mu.queue = append(l.mu.queue, &locuspb.Request{
			Id: uint64(i + 1), Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: "f", Argument: make([]byte, size)}},
		})
	}
	want, largest := uint64(1), 0
	for frame := l.take(nil); len(frame) > 0; frame = l.take(nil) {
		largest = max(largest, proto.Size(&locuspb.BatchRequest{Requests: frame}))
		for _, r := range frame {
			require.Equal(t, want, r.Id)
			want++
		}
	}
	require.Equal(t, uint64(41), want)
	require.LessOrEqual(t, largest, api.MaxMessage)
}
