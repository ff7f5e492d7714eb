package placement

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// The simulations keep little and allocate much, so the default setting spends a third of their time on collections.
	debug.SetGCPercent(1000)
	m.Run()
}
