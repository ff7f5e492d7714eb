package raftlog

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
)

// TestCompactDropsAndRewrites: one cold group has its entries in the oldest segment, while a hot one fills and
// truncates many segments. The log must stay small, and nothing may be lost, at every step and after every reopening.
func TestCompactDropsAndRewrites(t *testing.T) {
	m := vfs.NewMemory()
	l := open(t, m, minSegmentSize)
	require.NoError(t, l.Append(&Batch{
		Groups: []Write{
			create(1), {Group: 1, Entries: entries(1, 6, 1), HardState: hardState(1, 3, 2), Meta: []byte("cold")},
			create(2), create(3),
		},
		Store: []StoreRecord{{Kind: 1, Key: 1, Value: []byte("tombstone")}},
	}))
	for i := ids.Index(1); i < 2000; i += 5 {
		write(t, l, Write{Group: 2, Entries: entries(i, i+5, 1), Commit: i})
		if i > 20 && i%25 == 1 {
			write(t, l, Write{Group: 2, Truncate: at(i-10, 1)})
			before := dump(t, l)
			require.NoError(t, l.Compact())
			require.Equal(t, before, dump(t, l))
			require.LessOrEqual(t, l.Size(), int64(4*minSegmentSize))
		}
	}
	require.Greater(t, l.mu.segments[0].id, uint64(20), "old segments are gone")
	want := dump(t, l)
	require.Contains(t, want, `r1: term 1 vote 3 commit 2 before 0/0 last 5 meta "cold"`)
	require.Contains(t, want, `5/1 EntryNormal "entry 5 of term 1"`)
	require.NoError(t, l.Close())
	names, err := m.List(testDir)
	require.NoError(t, err)
	require.LessOrEqual(t, len(names), 5)
	l = open(t, m, minSegmentSize)
	require.Equal(t, want, dump(t, l))
	require.Equal(t, want, dump(t, open(t, m.CrashClean(), minSegmentSize)))
}

// TestCompactCrashes simulates a loss of power after each operation of a compaction.
func TestCompactCrashes(t *testing.T) {
	prepare := func() (*vfs.Memory, *log) {
		m := vfs.NewMemory()
		l := open(t, m, minSegmentSize)
		write(t, l, create(1), create(2), Write{Group: 1, Entries: entries(1, 20, 1)})
		for i := ids.Index(1); len(l.mu.segments) < 5; i += 5 {
			write(t, l, Write{Group: 2, Entries: entries(i, i+5, 1)})
		}
		require.NoError(t, l.Sync())
		write(t, l, Write{Group: 2, Truncate: at(l.mu.index.groups[2].last, 1)}) // not synced
		return m, l
	}
	for stop := 0; ; stop++ {
		for seed := range uint64(6) {
			m, l := prepare()
			want := dump(t, l)
			ops := 0
			m.SetHook(func(op vfs.Op, _ string) error {
				if op != vfs.OpRead {
					ops++
					if ops > stop {
						return syscall.EIO
					}
				}
				return nil
			})
			err := l.Compact()
			m.SetHook(nil)
			after := open(t, m.Crash(rng(seed)), minSegmentSize)
			got := dump(t, after)
			if err == nil {
				require.Equal(t, want, got)
				require.Less(t, len(after.mu.segments), 5)
				return
			}
			require.Contains(t, got, `19/1 EntryNormal "entry 19 of term 1"`, "stop %d seed %d", stop, seed)
			if got != want { // then the truncation was lost, and everything that it dropped must be there
				write(t, after, Write{Group: 2, Truncate: at(after.mu.index.groups[2].last, 1)})
				require.Equal(t, want, dump(t, after), "stop %d seed %d", stop, seed)
			}
		}
		require.Less(t, stop, 100)
	}
}

// TestCompactReportsDamage: a damaged entry is not copied, and its segment is kept.
func TestCompactReportsDamage(t *testing.T) {
	m := vfs.NewMemory()
	lg, err := Open(Options{FS: m, Dir: testDir, SegmentSize: minSegmentSize, CacheBytes: -1})
	require.NoError(t, err)
	l := lg.(*log)
	write(t, l, create(1), create(2), Write{Group: 1, Entries: entries(1, 3, 1)})
	for i := ids.Index(1); len(l.mu.segments) < 3; i += 5 {
		write(t, l, Write{Group: 2, Entries: entries(i, i+5, 1)})
	}
	last := l.mu.index.groups[2].last
	write(t, l, Write{Group: 2, Truncate: at(last, 1)})
	require.NoError(t, m.FlipBit(firstSegment, int64(l.mu.index.groups[1].slot(2).off)+50, 1))
	var corruption *CorruptionError
	require.ErrorAs(t, l.Compact(), &corruption)
	require.Equal(t, ids.RangeID(1), corruption.Group)
	require.Equal(t, uint64(1), l.mu.segments[0].id)
	write(t, l, Write{Group: 2, Entries: entries(last+1, last+2, 1)})
}

// TestReadsHoldSegments: a running read succeeds although its segment is dropped in the meantime.
func TestReadsHoldSegments(t *testing.T) {
	m := vfs.NewMemory()
	lg, err := Open(Options{FS: m, Dir: testDir, SegmentSize: minSegmentSize, CacheBytes: -1})
	require.NoError(t, err)
	l := lg.(*log)
	write(t, l, create(1), Write{Group: 1, Entries: entries(1, 6, 1)})
	es, runs, err := l.planRead(1, 1, 6, 1<<20)
	require.NoError(t, err)
	require.Len(t, runs, 1)
	write(t, l, Write{Group: 1, Truncate: at(5, 1)})
	require.NoError(t, l.Append(&Batch{Store: []StoreRecord{{Kind: 1, Value: make([]byte, minSegmentSize)}}}))
	require.NoError(t, l.Compact())
	require.Equal(t, uint64(2), l.mu.segments[0].id)
	require.NoError(t, runs[0].read(1, es))
	require.Equal(t, "entry 5 of term 1", string(es[4].GetData()))
	require.NoError(t, runs[0].seg.release())
	require.Error(t, runs[0].read(1, es), "the last one has closed it")
}

// TestConcurrentReads runs readers beside the writer. It checks the entries' content, and the race detector does the
// rest.
func TestConcurrentReads(t *testing.T) {
	lg, err := Open(Options{FS: vfs.NewMemory(), Dir: testDir, SegmentSize: minSegmentSize, CacheBytes: 4000})
	require.NoError(t, err)
	write(t, lg, create(1), create(2))
	stop, failed := make(chan struct{}), make(chan error, 4)
	for range 4 {
		go func() {
			for {
				select {
				case <-stop:
					failed <- nil
					return
				default:
				}
				g, _ := lg.Group(1)
				es, err := lg.Entries(1, g.Before.Index+1, g.Last+1, 2000)
				for _, e := range es {
					if want := fmt.Sprintf("entry %d of term %d", e.GetIndex(), e.GetTerm()); string(e.GetData()) != want {
						err = fmt.Errorf("got %q, want %q", e.GetData(), want)
						failed <- err
						return
					}
				}
				if _, bad := err.(*CorruptionError); bad {
					failed <- err
					return
				}
			}
		}()
	}
	for i := ids.Index(1); i < 1500; i += 3 {
		write(t, lg, Write{Group: 1, Entries: entries(i, i+5, ids.Term(i))}, Write{Group: 2, Meta: []byte{1}})
		require.NoError(t, lg.Sync())
		if i%30 == 1 && i > 20 {
			term, err := lg.Term(1, i-20)
			require.NoError(t, err)
			write(t, lg, Write{Group: 1, Truncate: at(i-20, term)})
			require.NoError(t, lg.Compact())
		}
	}
	close(stop)
	for range 4 {
		require.NoError(t, <-failed)
	}
}

// TestCompactionBesideWrites changes a group after its entries were read for copying. The copies must not undo that.
func TestCompactionBesideWrites(t *testing.T) {
	for name, writes := range map[string][]Write{
		"appended":  {{Group: 1, Entries: entries(6, 8, 1)}},
		"truncated": {{Group: 1, Truncate: at(3, 1)}},
		"replaced":  {{Group: 1, Entries: entries(3, 5, 2)}},
		"destroyed": {{Group: 1, Destroy: true}},
		"recreated": {{Group: 1, Destroy: true}, create(1), {Group: 1, Entries: entries(1, 4, 3)}},
	} {
		t.Run(name, func(t *testing.T) {
			m := vfs.NewMemory()
			l := open(t, m, minSegmentSize)
			write(t, l, create(1), create(2), Write{Group: 1, Entries: entries(1, 6, 1)})
			for i := ids.Index(1); len(l.mu.segments) < 4; i++ {
				write(t, l, Write{Group: 2, Entries: entries(i, i+1, 1), Truncate: at(i, 1)})
			}
			c, err := l.BeginCompaction()
			require.NoError(t, err)
			c.Run()
			require.Len(t, c.copies, 5)
			write(t, l, writes...)
			want := dump(t, l)
			require.NoError(t, c.Finish())

			c, err = l.BeginCompaction()
			require.NoError(t, err)
			c.Run()
			require.NoError(t, c.Finish())
			require.Len(t, l.mu.segments, 1)
			require.Equal(t, want, dump(t, open(t, m.CrashClean(), minSegmentSize)))
		})
	}
}

// countingFS counts the bytes that are written to the files that it creates.
type countingFS struct {
	vfs.FS
	written *int
}

type countingFile struct {
	vfs.File
	written *int
}

func (c countingFS) Create(name string) (vfs.File, error) {
	f, err := c.FS.Create(name)
	return countingFile{f, c.written}, err
}

func (c countingFile) WriteAt(b []byte, off int64) (int, error) {
	*c.written += len(b)
	return c.File.WriteAt(b, off)
}

// TestBulkLoadIsWrittenOnce: large entries that are truncated in order are neither copied nor preceded by zeros.
func TestBulkLoadIsWrittenOnce(t *testing.T) {
	const (
		segment = 512 << 10
		size    = 40_000
		count   = 300
		lag     = 20
	)
	written := 0
	l, err := Open(Options{FS: countingFS{vfs.NewMemory(), &written}, Dir: testDir, SegmentSize: segment})
	require.NoError(t, err)
	write(t, l, create(1))
	for i := ids.Index(1); i <= count; i++ {
		w := Write{Group: 1, Entries: entries(i, i+1, 1)}
		w.Entries[0].Data = make([]byte, size)
		if i > lag {
			w.Truncate = at(i-lag, 1)
		}
		write(t, l, w)
		c, err := l.(Compactor).BeginCompaction()
		require.NoError(t, err)
		if c != nil {
			c.Run()
			require.NoError(t, c.Finish())
		}
		require.LessOrEqual(t, l.Size(), int64(3*segment))
	}
	require.InEpsilon(t, count*size, written, 0.06)
}
