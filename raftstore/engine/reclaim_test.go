//go:build integration || long

package engine_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// TestReclaimFreesWhatWasDeleted: deleted records and their tombstones may be in a memtable, in the first level or in
// the last one. In each case Reclaim removes all of them once the discard sequence has passed them and the fillers were
// applied.
func TestReclaimFreesWhatWasDeleted(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it writes much, in one goroutine")
	}
	for name, early := range map[string]bool{"tombstones in the memtable": false, "tombstones in the last level": true} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			e, err := engine.OpenBadger(engine.BadgerOptions{Dir: dir, MemTableBytes: 16 << 20, MinBatchBytes: 2 << 20})
			require.NoError(t, err)
			defer func() { require.NoError(t, e.Close()) }()
			seq, value := ids.Seq(0), make([]byte, 1000)
			write := func(remove bool) {
				for i := 0; i < 40_000; i += 1000 {
					seq++
					b := engine.Batch{Seq: seq, Ops: []engine.Op{{Key: []byte("r/applied")}}}
					for j := range 1000 {
						b.Ops = append(b.Ops, engine.Op{Key: benchKey(i + j), Value: value, Delete: remove})
					}
					require.NoError(t, e.Apply([]engine.Batch{b}))
				}
			}
			reclaim := func() {
				for n := range e.Fillers() {
					seq++
					require.NoError(t, e.Apply([]engine.Batch{{Seq: seq, Ops: e.Filler(n)}}))
				}
				require.Eventually(t, func() bool {
					flushed, err := e.Flushed(e.Memtable())
					return err == nil && flushed
				}, 5*time.Minute, 20*time.Millisecond)
				require.NoError(t, e.Reclaim())
			}
			tables := func() (bytes int64) {
				names, err := filepath.Glob(filepath.Join(dir, "*.sst"))
				require.NoError(t, err)
				for _, name := range names {
					if info, err := os.Stat(name); err == nil {
						bytes += info.Size()
					}
				}
				return bytes
			}
			write(false)
			write(true)
			if early { // Badger compacts the tombstones into the last level while the retention window still needs them
				reclaim()
				require.Greater(t, tables(), int64(40<<20))
			}
			e.SetDiscard(seq)
			reclaim()
			require.Less(t, tables(), int64(8<<20))
		})
	}
}
