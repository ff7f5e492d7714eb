package session

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(1000) // most tests allocate quickly on a small heap
	m.Run()
}
