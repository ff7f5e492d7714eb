package merge

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/codectest"
	"github.com/locuskv/locus/internal/topology"
)

var wanting = State{Phase: Wanting, Peer: 8, Epoch: topology.Epoch{Conf: 1, Bounds: 300}, Attempt: 5}

var steps = codectest.Decoder{
	Name: "merge step",
	Samples: func() [][]byte {
		return [][]byte{Step{Action: Want, Next: wanting}.Encode(), Step{Action: Commit, LeftWrite: 1, RightWrite: 1 << 60}.Encode()}
	},
	Recode: func(b []byte) ([]byte, error) {
		s, err := DecodeStep(b)
		return s.Encode(), err
	},
}

func TestStepCodec(t *testing.T) { codectest.Test(t, steps) }
func FuzzStep(f *testing.F)      { codectest.Fuzz(f, steps) }

func TestFollow(t *testing.T) {
	const left = 7
	right := &topology.Descriptor{ID: wanting.Peer, Epoch: wanting.Epoch}
	canceled := wanting
	outdated := wanting
	later := wanting
	canceled.Phase = Canceled
	outdated.Epoch.Bounds--
	later.Attempt++
	frozen, busy := wanting.FrozenFor(left), State{Phase: Wanting, Peer: 9}
	for name, tc := range map[string]struct {
		left, own State
		want      Step
	}{
		"wanted":                         {wanting, State{}, Step{Action: Freeze, Next: frozen}},
		"wanted at another epoch":        {outdated, State{}, Step{}},
		"wanted during its own merge":    {wanting, busy, Step{}},
		"undecided":                      {wanting, frozen, Step{}},
		"canceled":                       {canceled, frozen, Step{Action: Thaw}},
		"canceled before the freeze":     {canceled, State{}, Step{Action: Thaw}},
		"canceled during its own merge":  {canceled, busy, Step{Action: Thaw, Next: busy}},
		"frozen for a later attempt":     {canceled, later.FrozenFor(left), Step{}},
		"the left range lags or is done": {State{}, frozen, Step{}},
	} {
		got, ok := tc.left.Follow(left, right, tc.own)
		require.Equal(t, tc.want, got, name)
		require.Equal(t, tc.want != Step{}, ok, name)
	}
	require.True(t, wanting.Awaits(left, frozen))
	require.False(t, later.Awaits(left, frozen), "the thaw of the earlier attempt is committed")
}
