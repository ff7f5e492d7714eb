package speed

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

func TestUsualRoundTripStaysUntilThePeerMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		members := []*locuspb.NodeInfo{{StoreId: 2, Region: "eu"}}
		check := func(took time.Duration, usualUs uint64) {
			t.Helper()
			if got := m.Report(members).RoundTrips; len(got) != 0 {
				t.Fatalf("without a recent sample, the report has %v", got)
			}
			m.RoundTrip(2, took)
			if got := m.Report(members).RoundTrips[0]; got.RecentUs != uint64(took.Microseconds()) || got.UsualUs != usualUs {
				t.Fatalf("after a round trip of %s, the report has %v", took, got)
			}
			time.Sleep(time.Hour)
		}
		check(time.Millisecond, 1000)
		check(time.Second, 1000)
		members[0].Region = "ap"
		check(time.Second, 1_000_000)
	})
}

func TestOnlyRepeatedSlowSyncsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		for i, want := range []uint64{0, 0, 1_000_000} {
			_ = m.Sync(func() error { time.Sleep(time.Second); return nil })
			if got := m.Report(nil).Sync; got.RecentUs != want {
				t.Fatalf("after %d slow syncs, the report has %v", i+1, got)
			}
		}
		time.Sleep(syncLifetime)
		if got := m.Report(nil).Sync; got != nil {
			t.Fatalf("without a recent sync, the report has %v", got)
		}
	})
}
