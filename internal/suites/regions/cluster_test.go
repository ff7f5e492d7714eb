//go:build integration

// Package regions tests placement with 9 to 30 real nodes in three regions, in fake time.
package regions

import (
	"slices"
	"testing"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// roundTrip is the time that a request and its response need between two regions.
const roundTrip = 60 * time.Millisecond

// place returns where the node with an index is. Any nine consecutive nodes cover three zones in each of three regions.
func place(node int) locustest.Place {
	region := []string{"eu", "us", "ap"}[node%3]
	return locustest.Place{Region: region, Zone: region + []string{"-a", "-b", "-c"}[node/3%3]}
}

// newCluster starts a cluster whose nodes are where place says. REQUIRES: fake time.
func newCluster(t *testing.T, nodes int, options ...locustest.Option) *locustest.Cluster {
	t.Helper()
	var places []locustest.Place
	for i := range nodes {
		places = append(places, place(i))
	}
	return locustest.New(t, append([]locustest.Option{locustest.Places(places...), locustest.RegionDelay(roundTrip / 2)}, options...)...)
}

// within checks once a second until check returns nil, and returns how long that took.
func within(t *testing.T, limit time.Duration, check func() error) time.Duration {
	t.Helper()
	begun := time.Now()
	for {
		err := check()
		if err == nil {
			return time.Since(begun)
		}
		if time.Since(begun) > limit {
			t.Fatalf("after %s: %v", limit, err)
		}
		time.Sleep(time.Second)
	}
}

// settle waits until no replica and no lease has moved for ten seconds, and returns the ranges.
func settle(t *testing.T, db *client.DB) []client.RangeInfo {
	var before []client.RangeInfo
	for range 40 {
		time.Sleep(10 * time.Second)
		ranges, err := db.Ranges(t.Context())
		must(t, err)
		if slices.EqualFunc(ranges, before, func(a, b client.RangeInfo) bool { return a.Term == b.Term && a.ConfEpoch == b.ConfEpoch }) {
			return ranges
		}
		before = ranges
	}
	t.Fatal("the ranges keep moving")
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
