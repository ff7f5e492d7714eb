package engine_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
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

func TestVersionsFailsAtADamagedTrailer(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	for at := s.blocks[1].trailer; at < s.blocks[1].end; at++ {
		s.whileFlipped(t, 8*at+at%8, func(e *engine.Badger) error {
			return e.Versions(keys.Span{}, 0, 2, func(engine.Record) bool { return true })
		})
	}
}

// A scan seeks to the visible version of a key that has many, so it never walks into the block that holds it.
func TestNoScanOfAHotKeySucceedsOverADamagedTrailer(t *testing.T) {
	t.Parallel()
	const newest = 200
	s := writeTwoTables(t, engine.NoCompression, func(e *engine.Badger, table ids.Seq) {
		apply(t, e, table, put("a", ""), put("hot", "outdated"))
		for seq := table + 1; table == 2 && seq <= newest; seq++ {
			apply(t, e, seq, put("hot", twoTablesValue(0, seq)))
		}
	})
	for at := s.blocks[2].trailer; at < s.blocks[2].end; at++ {
		for _, reverse := range []bool{false, true} {
			s.whileFlipped(t, 8*at+at%8, func(e *engine.Badger) (err error) {
				for seq := ids.Seq(newest); seq > 2 && err == nil; seq-- {
					it := e.NewIterator(engine.IterOptions{Span: keys.KeySpan([]byte("hot")), Seq: seq, Reverse: reverse})
					if err = it.Err(); err == nil {
						require.Equal(t, twoTablesValue(0, seq), string(it.Value()))
					}
					it.Close()
				}
				return err
			})
		}
	}
}
