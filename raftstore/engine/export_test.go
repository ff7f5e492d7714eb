package engine

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/stretchr/testify/require"
)

// ManifestTables lists the names of the tables that a MANIFEST names.
func ManifestTables(t testing.TB, manifest []byte) map[string]bool {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "MANIFEST"), manifest, 0o600))
	tables, err := liveTables(dir)
	require.NoError(t, err)
	names := map[string]bool{}
	for _, id := range tables {
		names[filepath.Base(table.NewFilename(id, dir))] = true
	}
	return names
}

// WithTableTimeout sets how long a table of a compaction is waited for.
func WithTableTimeout(o BadgerOptions, d time.Duration) BadgerOptions {
	o.tableTimeout = d
	return o
}

// Claims is how many tables have claimed disk space and have no file yet.
func (b *Badger) Claims() int {
	b.tables.mu.Lock()
	defer b.tables.mu.Unlock()
	return len(b.tables.mu.claims)
}

// BeforeFailure makes the engine call f when Badger reports a failure, before the engine checks which tables are
// missing. REQUIRES: there was no failure yet.
func BeforeFailure(b *Badger, f func()) {
	note := b.log.onFailure
	b.log.onFailure = func() {
		f()
		note()
	}
}

// Scrub makes one pass of the scrub, and ends the scrub in the background.
func (b *Badger) Scrub(t testing.TB) error {
	b.hooks.stopScrub()
	return b.scrubber.Pass(t.Context())
}

// ScrubTable verifies one table as the scrub does.
func (b *Badger) ScrubTable(id uint64, pace func(bytes int) error) error {
	return (&scrubbedTables{damage: b.damage}).Verify(id, pace)
}

// Compacted reports whether a table has left the MANIFEST.
func (b *Badger) Compacted(t testing.TB, id uint64) bool {
	tables, err := liveTables(b.dir)
	require.NoError(t, err)
	return !slices.Contains(tables, id)
}

// AfterRoomIsFound calls f before each table of a compaction, once that compaction has found room for all of them.
func AfterRoomIsFound(b *Badger, f func()) {
	onTable := b.log.onTable
	b.log.onTable = func(compactor int, records, skipped uint64) {
		b.tables.room.await(b.tables, compactor, 1)
		f()
		onTable(compactor, records, skipped)
	}
}

// ReportRotationsLate makes the engine learn of each rotation only after the flush has written its table.
// REQUIRES: no compaction runs.
func ReportRotationsLate(b *Badger) {
	onRotate := b.log.onRotate
	b.log.onRotate = func() {
		for b.tables.events.Load() < 2*(b.logs.rotations.Load()+1) { // the table was created, and is durable
			time.Sleep(time.Millisecond)
		}
		onRotate()
	}
}

// CloseFailed closes an engine after a background failure. Badger may go on creating tables after that, which would fail the
// removal of the test's directory. A cleanup therefore renames the directory before it is removed.
func (b *Badger) CloseFailed(t testing.TB) error {
	t.Cleanup(func() { require.NoError(t, os.Rename(b.dir, b.dir+"-abandoned")) })
	return b.Close()
}

// ForgetDamage lets an engine that has found damage read again, which is much faster than opening it again.
func (b *Badger) ForgetDamage() { b.damage.found.Store(nil) }

// AfterEachTable calls f each time a compaction has collected a table, and has been allowed to go on.
func AfterEachTable(b *Badger, f func()) {
	onTable := b.log.onTable
	b.log.onTable = func(compactor int, records, skipped uint64) {
		onTable(compactor, records, skipped)
		f()
	}
}

// RewindManifest gives a closed directory an earlier MANIFEST, as if the later records had never been written.
func RewindManifest(t testing.TB, dir string, manifest []byte) {
	require.NoError(t, os.WriteFile(filepath.Join(dir, "MANIFEST"), manifest, 0o600))
	require.NoError(t, unmarkManifest(dir))
}

// Fail stops the engine as a failure of its background work does.
func (b *Badger) Fail(err error) { b.log.fail(&BackgroundError{Err: err}) }

// TableBytes is the size of all tables' files.
func (b *Badger) TableBytes() (total int64) {
	for _, l := range b.tables.pacer.tree.Levels() {
		total += l.Size
	}
	return total
}

// LargestUncompressedTable is the largest uncompressed size of a table.
func (b *Badger) LargestUncompressedTable() (size int64) {
	for _, t := range b.db.Tables() {
		size = max(size, int64(t.UncompressedSize))
	}
	return size
}

// CompactLevel0 runs Badger's compaction of the tables in level 0.
func (b *Badger) CompactLevel0(t testing.TB) { require.NoError(t, b.compactLevel0(t.Context())) }
