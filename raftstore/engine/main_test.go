package engine_test

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

func TestMain(m *testing.M) {
	testflag.Parallel(8) // most tests wait for Badger's background work
	m.Run()
}
