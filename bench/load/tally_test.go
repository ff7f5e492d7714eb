package load

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTallyCountsTheMeasuredTime(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	tally := NewTally(at(10), at(12))
	tally.Add("a", at(0), at(9), nil)
	tally.Add("b", at(0), at(9), ErrNotFound)
	tally.Add("a", at(9), at(11), nil)
	tally.Add("a", at(11), at(15), nil)
	all, kinds, errs := tally.Summary()
	require.Equal(t, 0.5, all.Rate)
	require.Equal(t, 4*time.Second, all.Max.Duration())
	require.Equal(t, Operations{Kind: "b", Failed: 1}, kinds[1])
	require.Equal(t, KindNotFound, errs[0].Kind)
}
