package admincmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestAPlanExplainsOpenTransactions(t *testing.T) {
	for _, locked := range []bool{false, true} {
		var out strings.Builder
		require.NoError(t, printRecoveryPlan(&out, client.RecoveryPlan{Ranges: []client.LostRange{{Range: 2, Locked: locked}}}))
		require.Equal(t, locked, strings.Contains(out.String(), "locked by unfinished transactions"))
	}
}
