package engine_test

import (
	"testing"

	"github.com/locuskv/locus/raftstore/engine"
)

// Badger's own iterator takes a block whose trailer it can't decode for the end of the table, and returns outdated
// versions from there on.
func TestNoScanSucceedsOverADamagedTrailer(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	for at := s.blocks[1].trailer; at < s.blocks[1].end; at++ {
		for _, reverse := range []bool{false, true} {
			s.whileFlipped(t, 8*at+at%8, func(e *engine.Badger) error { return walkTwoTables(e, reverse, engine.Iterator.Next) })
		}
	}
}
