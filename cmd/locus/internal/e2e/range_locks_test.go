//go:build integration

package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNoLocks(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		require.Zero(t, do("status --wait").code)
		require.NotContains(t, do("range explain 1").out, "locks")
		require.Contains(t, do("range explain 1 -o json").out, `"lock_count": 0`)
		require.Contains(t, do("status -o json").out, `"old_transactions": 0`)
	})
}
