//go:build integration

package engine_test

import "testing"

func TestNoReadIsWrongOverAnyDamage(t *testing.T) {
	t.Parallel()
	sweepReads(t, 1<<20)
}

func TestNoCompactionIsWrongOverMuchDamage(t *testing.T) {
	t.Parallel()
	sweepCompactions(t, 16)
}
