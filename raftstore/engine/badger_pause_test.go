package engine

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
)

// TestATableOutlivesAPause: the process is paused while a table is being written, as with "docker pause", for longer
// than the timeout for tables. The table is finished right after the pause, so nothing is lost, and the engine must not
// stop.
func TestATableOutlivesAPause(t *testing.T) {
	dir := t.TempDir()
	e, err := OpenBadger(BadgerOptions{Dir: dir})
	require.NoError(t, err)
	require.NoError(t, e.Apply([]Batch{{Seq: 1, Ops: []Op{{Key: []byte("a")}, {Key: []byte("b")}}}}))
	require.NoError(t, e.Close())
	names, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	require.NoError(t, err)
	require.Len(t, names, 1)
	content, err := os.ReadFile(names[0])
	require.NoError(t, err)

	f, err := os.Create(filepath.Join(t.TempDir(), "table"))
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	require.NoError(t, f.Truncate(int64(len(content))))
	w := &tableWatcher{timeout: time.Second, disk: vfs.NewReserve(f.Name(), 0)}
	w.mu.Lock() // blocks allocate
	records := make(chan uint64, 1)
	go func() {
		n, _ := w.finished(f)
		records <- n
	}()
	time.Sleep(w.timeout + w.timeout/10) // the pause
	w.mu.Unlock()
	time.Sleep(w.timeout / 50) // Badger continues as well
	_, err = f.WriteAt(content, 0)
	require.NoError(t, err)
	require.EqualValues(t, 2, <-records)
}
