package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Requests share one stream until it is full. When they were spread over both, ranges got them in smaller groups, and
// puts over twelve ranges were a tenth slower.
func TestPointStream(t *testing.T) {
	for _, c := range []struct {
		waiting [pointStreams]int32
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
