package boottime

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNowNeverFalls(t *testing.T) {
	last := Now()
	for range 10_000 {
		now := Now()
		if now < last {
			t.Fatalf("%s follows %s", now, last)
		}
		last = now
	}
}

func TestFakeTime(t *testing.T) {
	t.Cleanup(func() { fakeAllowed.Store(false) })
	synctest.Test(t, func(t *testing.T) { require.False(t, InFakeTime(), "nobody has allowed it") })
	AllowFakeTime()
	require.False(t, InFakeTime())
	synctest.Test(t, func(t *testing.T) {
		began := Now()
		require.Positive(t, began)
		time.Sleep(48 * time.Hour)
		require.Equal(t, 48*time.Hour, Now()-began)
	})
}

func BenchmarkNow(b *testing.B) {
	for b.Loop() {
		Now()
	}
}
