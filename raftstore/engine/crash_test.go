//go:build integration || long

package engine_test

import (
	"bytes"
	"math/rand"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/engine/enginetest"
)

// cutPower models what a loss of power leaves of Badger's directory. It copies the files as they are at some moment,
// while Badger's flushes and compactions run, and reduces them to what was fsynced:
//
//   - Logs of memtables (*.mem): each sector has its content of the last engine.Sync or its current one, drawn sector
//     by sector or for the whole file. A log that is younger than the Sync has zeros instead, or length 0, or is
//     missing. A log that was removed since the Sync may exist again, together with those that were removed after it,
//     because file systems keep the order of removals.
//   - Tables (*.sst) that the MANIFEST names are complete, because Badger syncs them before it names them. Others lose
//     sectors, are truncated, or are missing.
//   - MANIFEST is as it is now, because Badger fsyncs each record before it goes on. So is KEYREGISTRY, which is synced
//     before it gets its name.
//   - The other files (*.vlog, DISCARD) are treated like logs; they are always empty.
//
// This model relies on Badger's own syncs being where the list says, and on their reaching the disk, because it sees
// the files only from outside. TestBadgerPowerLoss makes no such assumption: it runs the engine on a file system that
// observes each write and each sync.
type cutPower struct {
	t      *testing.T
	rng    *rand.Rand
	dir    string
	open   opener
	synced map[string]syncedFile
}

type syncedFile struct {
	info    os.FileInfo
	content []byte // without the zeros at its end
}

func (c *cutPower) Synced(engine.Engine) { c.synced = c.read() }

func (c *cutPower) Crash(e engine.Engine, during func()) engine.Engine {
	done := make(chan struct{})
	go func() {
		defer close(done)
		during()
	}()
	for range c.rng.Intn(200) {
		runtime.Gosched()
	}
	now := c.read()
	<-done
	survivors := c.survivors(now)
	require.NoError(c.t, e.Close())

	to := c.t.TempDir()
	c.dir, c.synced = to, map[string]syncedFile{}
	for name, f := range survivors {
		path := filepath.Join(to, name)
		require.NoError(c.t, writeSparse(path, f.content, f.info.Size()))
		info, err := os.Stat(path)
		require.NoError(c.t, err)
		c.synced[name] = syncedFile{info, f.content} // the durable state for the next crash, unless there is a sync before
	}
	return c.open(c.t, to)
}

// read reads the files as of one moment, as far as that matters: while the MANIFEST stays the same, Badger removes no
// log and no table that the MANIFEST makes necessary.
func (c *cutPower) read() map[string]syncedFile {
	manifest := filepath.Join(c.dir, "MANIFEST")
	for {
		before, err := os.ReadFile(manifest)
		require.NoError(c.t, err)
		files := map[string]syncedFile{}
		names, err := os.ReadDir(c.dir)
		require.NoError(c.t, err)
		for _, entry := range names {
			path := filepath.Join(c.dir, entry.Name())
			info, err := os.Stat(path)
			if err != nil {
				continue
			}
			content, err := os.ReadFile(path)
			if err != nil {
				continue
			}
			files[entry.Name()] = syncedFile{info, bytes.TrimRight(content, "\x00")}
		}
		after, err := os.ReadFile(manifest)
		require.NoError(c.t, err)
		if bytes.Equal(before, after) {
			files["MANIFEST"] = syncedFile{files["MANIFEST"].info, before}
			return files
		}
	}
}

// survivors draws the files that are on the disk after the crash.
func (c *cutPower) survivors(now map[string]syncedFile) map[string]syncedFile {
	out := map[string]syncedFile{}
	tables := engine.ManifestTables(c.t, now["MANIFEST"].content)
	for _, name := range sortedNames(now) {
		f := now[name]
		was, known := c.synced[name]
		known = known && os.SameFile(was.info, f.info)
		switch {
		case name == "MANIFEST" || name == "KEYREGISTRY" || tables[name]:
			out[name] = f
		case known:
			f.content = c.mix(was.content, f.content)
			out[name] = f
		case c.rng.Intn(3) == 0: // its name was not durable
		case c.rng.Intn(3) == 0 && !strings.HasSuffix(name, ".sst"):
			out[name] = syncedFile{info: emptyInfo{f.info}}
		default:
			f.content = c.mix(nil, f.content)
			out[name] = f
		}
	}
	var removed []string
	for _, name := range sortedNames(c.synced) {
		if _, ok := now[name]; !ok && strings.HasSuffix(name, ".mem") {
			removed = append(removed, name)
		}
	}
	for _, name := range removed[c.rng.Intn(len(removed)+1):] {
		out[name] = c.synced[name]
	}
	return out
}

// mix draws each sector from one of two states of a file.
func (c *cutPower) mix(was, now []byte) []byte {
	odds := [...]int{0, 10, 50, 90, 99, 100}[c.rng.Intn(6)]
	out := bytes.Clone(now)
	for at := 0; at < len(out); at += sector {
		if c.rng.Intn(100) >= odds {
			continue
		}
		end := min(at+sector, len(out))
		clear(out[at:end])
		if at < len(was) {
			copy(out[at:end], was[at:])
		}
	}
	return out
}

func sortedNames(files map[string]syncedFile) []string {
	var names []string
	for name := range files {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// emptyInfo is a file whose length did not become durable.
type emptyInfo struct{ os.FileInfo }

func (emptyInfo) Size() int64 { return 0 }

func writeSparse(path string, content []byte, size int64) error {
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return err
	}
	return os.Truncate(path, max(size, int64(len(content))))
}

// TestMemoryCrashModel is the model test, with a loss of power at any step.
func TestMemoryCrashModel(t *testing.T) {
	t.Parallel()
	for seed := range testflag.Size[int64](3, 8) {
		e := engine.NewMemory(engine.Limits{MaxBatchBytes: 1 << 20, MaxBatchOps: 30})
		power := &memoryPower{rng: rand.New(rand.NewSource(seed)), torn: seed%2 == 1}
		enginetest.Model(t, e, func(t *testing.T, e engine.Engine) engine.Engine {
			require.NoError(t, e.Close())
			return e
		}, enginetest.ModelOptions{Steps: 1000, Crasher: power, TornBatches: power.torn})
	}
}

type memoryPower struct {
	rng  *rand.Rand
	torn bool
}

func (memoryPower) Synced(engine.Engine) {}

func (p *memoryPower) Crash(e engine.Engine, during func()) engine.Engine {
	during()
	if p.torn {
		return e.(*engine.Memory).CrashTorn(randomUint64{p.rng})
	}
	return e.(*engine.Memory).Crash(randomUint64{p.rng})
}

type randomUint64 struct{ *rand.Rand }

// TestBadgerCrashModel is the model test on real files, with a loss of power at any step, also during undos (see
// cutPower).
func TestBadgerCrashModel(t *testing.T) {
	t.Parallel()
	withAndWithoutBuffer(t, testCrashModel)
}

func testCrashModel(t *testing.T, open opener, buffered bool) {
	t.Parallel()
	power := &cutPower{t: t, open: open, rng: rand.New(rand.NewSource(5)), dir: t.TempDir()}
	e := enginetest.Model(t, open(t, power.dir), func(t *testing.T, e engine.Engine) engine.Engine {
		require.NoError(t, e.Close())
		power.synced = nil // all data is in tables, and the logs are new
		return open(t, power.dir)
	}, enginetest.ModelOptions{Steps: testflag.Size(400, 800), LargeValues: true, Crasher: power, TornBatches: buffered})
	require.NoError(t, e.Close())
}
