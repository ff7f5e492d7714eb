package raftlog

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
)

// TestErasedEnd zeroes the log from every offset on, so that no later frame says what was synced.
func TestErasedEnd(t *testing.T) {
	killed, acknowledged, end, _, _ := story(t)
	stopped := killed.Clone()
	require.NoError(t, open(t, stopped, minSegmentSize).Close())
	upgraded := stopped.Clone() // from a release without the file
	require.NoError(t, upgraded.Remove(filepath.Join(testDir, syncedName)))
	require.NoError(t, open(t, upgraded, minSegmentSize).Close())
	for disk, synced := range map[*vfs.Memory]int64{killed: acknowledged, stopped.CrashClean(): end, upgraded: end} {
		content := contentOf(t, disk, firstSegment)
		for from := int64(segmentHeaderSize); from < synced; from++ {
			if content[from] == 0 {
				continue
			}
			damaged, erased := disk.Clone(), bytes.Clone(content)
			clear(erased[from:])
			require.NoError(t, vfs.WriteFile(damaged, firstSegment, erased))
			for range 2 { // a refusal keeps the evidence
				_, err := Open(Options{FS: damaged, Dir: testDir, SegmentSize: minSegmentSize})
				requireDamage(t, err, firstSegment, from)
				require.Equal(t, erased, contentOf(t, damaged, firstSegment))
			}
		}
	}
}

func TestNewestSegmentsAreMissing(t *testing.T) {
	disk, segments, _ := longLog(t)
	for i := len(segments) - 1; i >= 0; i-- {
		require.NoError(t, disk.Remove(segments[i]))
		_, err := Open(Options{FS: disk, Dir: testDir, SegmentSize: minSegmentSize})
		requireDamage(t, err, segments[len(segments)-1], 0)
	}
}

func TestDamagedSyncedFileIsIgnored(t *testing.T) {
	disk, _, want := longLog(t)
	name := filepath.Join(testDir, syncedName)
	content := contentOf(t, disk, name)
	require.NotEmpty(t, content)
	for p := range content {
		flipped, cut := disk.Clone(), disk.Clone()
		require.NoError(t, flipped.FlipBit(name, int64(p), 6))
		require.Equal(t, want, dump(t, open(t, flipped, minSegmentSize)))
		require.NoError(t, vfs.WriteFile(cut, name, content[:p]))
		require.Equal(t, want, dump(t, open(t, cut, minSegmentSize)))
	}
}
