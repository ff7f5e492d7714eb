package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestRangeHot(t *testing.T) {
	ranges := []client.RangeInfo{
		{ID: 3, Keyspace: "idle", Leaseholder: 1},
		{ID: 4, Keyspace: "old", Leaseholder: 3, Requests: 9000},
		{ID: 5, Keyspace: "orders", End: []byte("eu/"), Leaseholder: 1, Requests: 2100, Work: 48 * time.Millisecond},
		{ID: 17, Keyspace: "orders", Start: []byte("eu/"), Leaseholder: 2, Requests: 310, Work: 620 * time.Millisecond, HotGroup: []byte("eu/acme/")},
	}
	var out strings.Builder
	s := &app{streams: streams{out: &out}}
	require.NoError(t, s.writeHot(hottest(ranges, 0)))
	require.Equal(t, `range  keyspace  from  to   store    cpu  requests/s  hot group
   17  orders    eu/   -        2  62.0%         310  eu/acme/
    5  orders    -     eu/      1   4.8%       2,100  -
    4  old       -     -        3   0.0%       9,000  -
A hot group has more than half of its range's work. Groups are never split: spread that work over more of them.
`, out.String())

	top := s.toRangesJSON(hottest(ranges, 1))
	require.Len(t, top, 1)
	require.Equal(t, []any{0.62, "eu/acme/"}, []any{top[0].Work, *top[0].HotGroup})

	out.Reset()
	require.NoError(t, s.writeHot(hottest(ranges[:1], 10)))
	require.Equal(t, "no range has had work lately\n", out.String())
}
