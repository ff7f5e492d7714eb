package garbage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

// TestEndlessDeletions: with one byte deleted at each sequence, and frequent restarts, the dead bytes follow the discard
// sequence closely and never pass it.
func TestEndlessDeletions(t *testing.T) {
	const window = 600
	l := &Ledger{}
	for seq := ids.Seq(1); seq < 5000; seq++ {
		l.Deleted(seq, 1)
		if seq%60 == 0 {
			saved := l.Encode()
			require.LessOrEqual(t, len(saved), 16*(maxGroups+1))
			l = &Ledger{}
			require.NoError(t, l.Decode(saved))
		}
		discard := max(seq, window) - window
		dead, retained := l.Advance(discard)
		require.EqualValues(t, seq, dead+retained)
		require.LessOrEqual(t, dead, int64(discard))
		require.Greater(t, dead, int64(discard)-window/10)
	}
	require.Error(t, new(Ledger).Decode([]byte{1}))
}
