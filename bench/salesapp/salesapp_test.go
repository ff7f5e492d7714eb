package salesapp

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheck(t *testing.T) {
	ann := Sale{1, 7, "ann"}
	bob := Sale{1, 7, "bob"}
	once := Counts{1, 1, 1, 1, 1}
	require.NoError(t, Effects{ann: once}.Check(map[Sale]bool{ann: true, bob: false}))
	require.NoError(t, Effects{ann: once}.Check(map[Sale]bool{ann: false}))
	require.ErrorContains(t, Effects{ann: once}.Check(map[Sale]bool{ann: true, bob: true}), "Buyer:bob} has {Rows:0")
	require.ErrorContains(t, Effects{ann: once}.Check(nil), "refused or never made")
	n := once
	for _, count := range []*int{&n.Rows, &n.Entries, &n.Jobs, &n.Reminders, &n.Tallies} {
		for _, *count = range []int{0, 2} {
			require.Error(t, Effects{ann: n}.Check(map[Sale]bool{ann: true}))
			require.Error(t, Effects{ann: n}.Check(map[Sale]bool{ann: false}))
		}
		n = once
	}
}
