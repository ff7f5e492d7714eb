package scancache

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // most tests allocate quickly on a small heap
	m.Run()
}
