package check

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckJobEffects(t *testing.T) {
	type effects = map[string]string
	enqueued := []outcome{acknowledged, ambiguous, refused}
	require.NoError(t, checkJobEffects(enqueued, effects{"0": "1"}))
	require.NoError(t, checkJobEffects(enqueued, effects{"0": "1", "1": "1"}))
	require.ErrorContains(t, checkJobEffects(enqueued, effects{"1": "1"}), "lost")
	require.ErrorContains(t, checkJobEffects(enqueued, effects{"0": "2"}), "2 times")
	require.ErrorContains(t, checkJobEffects(enqueued, effects{"0": "1", "2": "1"}), "refused")
	require.ErrorContains(t, checkJobEffects(enqueued, effects{"0": "1", "3": "1"}), "nobody")
}
