package memory

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const gib = 1 << 30

func TestDefault(t *testing.T) {
	require.EqualValues(t, 2*gib, defaultFor(4*gib, 64*gib))
	require.EqualValues(t, 16*gib, defaultFor(0, 64*gib))
	require.EqualValues(t, 16*gib, defaultFor(1<<63, 64*gib), "a limit above the machine's memory is none")
	require.EqualValues(t, Least, defaultFor(512*mib, 64*gib))
	require.EqualValues(t, Least, defaultFor(0, 0))
}

// TestPartsFit: what reads and writes fill fits every budget. From 2 GiB on, all parts can be full at once.
func TestPartsFit(t *testing.T) {
	for budget := int64(Least); budget <= 64*gib; budget += 64 * mib {
		p := Divide(budget, 64*mib, 0)
		sum := p.Engine(64*mib) + p.RowCache + p.ScanCache + p.LogCache + p.Expiries + p.Commands + p.Backlog + 2*p.PeerQueue
		if budget >= 2*gib {
			sum += p.Shuffle + p.Instances + 2*p.Procedures + p.Partials + p.Tails + 2*p.Waiting + p.Waiting/8 + 2*p.Frontend
			sum += 2 * p.Outcomes
		}
		require.Less(t, sum, budget*9/10, "budget %d MiB", budget/mib)
	}
}

func TestCheck(t *testing.T) {
	require.NoError(t, checkFor(4*gib, 4*gib, 64*gib))
	require.NoError(t, checkFor(4*gib, 0, 0))
	require.ErrorContains(t, checkFor(4*gib, 2*gib, 64*gib), "(cgroup) has only 2048 MiB")
	require.ErrorContains(t, checkFor(4*gib, 1<<63, gib), "machine has only 1024 MiB")
	require.Error(t, Check(1<<60))
}
