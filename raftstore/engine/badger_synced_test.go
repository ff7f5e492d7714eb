package engine_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// A memtable that ends in tombstones is flushed, and a compaction drops them. No table then has the sequence up to
// which the log was synced. If the mark of that log remains, the next open takes the log for lost and refuses the
// directory.
func TestDroppedTombstonesRaiseNoAlarm(t *testing.T) {
	const last = 60
	for name, story := range map[string]struct {
		syncAt        ids.Seq
		syncCompacted bool // another Sync follows the compaction, while an iterator still keeps the flushed log
		torn          []byte
	}{
		"the next log was synced too":  {syncAt: last},
		"the flushed log is synced":    {syncAt: last, syncCompacted: true},
		"the power cut tears a record": {syncAt: 2, torn: []byte{0, 0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			e := openSmall(t, dir)
			pin := e.NewIterator(engine.IterOptions{}) // keeps the first log after its flush
			apply(t, e, 1, put("kept", "value"))
			for seq := ids.Seq(2); seq <= last; seq++ {
				var deletes []engine.Op
				for i := range 25 {
					deletes = append(deletes, del(fmt.Sprintf("%02000d%02000d", seq, i)))
				}
				apply(t, e, seq, deletes...)
				if seq == story.syncAt {
					require.NoError(t, e.Sync())
				}
			}
			require.Eventually(t, func() bool { return e.TableBytes() > 0 }, time.Minute, 10*time.Millisecond)

			e.SetDiscard(last)
			e.CompactLevel0(t)
			require.Less(t, e.TableBytes(), int64(4000), "the tombstones are dropped")
			if story.syncCompacted {
				require.NoError(t, e.Sync())
			}
			pin.Close()
			require.Eventually(t, func() bool {
				_, err := os.Stat(filepath.Join(dir, "00001.mem"))
				return err != nil
			}, time.Minute, 10*time.Millisecond)

			cut := copyDir(t, dir)
			require.NoError(t, e.Close())
			manifest, path := readManifest(t, cut), filepath.Join(cut, "MANIFEST")

			// The loss of the records of the flush and the compaction is still noticed.
			require.NoError(t, os.WriteFile(path, manifest[:20], 0o600))
			requireRefused(t, smallBadger(cut), path)

			require.NoError(t, os.WriteFile(path, append(manifest, story.torn...), 0o600))
			e = openSmall(t, cut)
			require.Len(t, contents(t, e, last), 1)
			require.NoError(t, e.Close())
		})
	}
}
