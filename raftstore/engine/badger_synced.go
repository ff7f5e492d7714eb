package engine

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/locuskv/locus/raftstore/engine/internal/memlog"
)

// syncedFile says how far each memtable log and the MANIFEST were synced: see package memlog.
const syncedFile = "SYNCED"

// syncedLogs knows the last sequence in each memtable log, and keeps syncedFile.
//
// Rule E10: A memtable log contains everything that was synced.
// After syncing the memtable logs, the engine records the last sequence in each. It refuses to open if an unflushed log
// ends before that sequence. A flush of the write buffer is sorted by key, so it ends with a transaction at its highest
// sequence, and only transactions count. The number of records in the MANIFEST is recorded and checked likewise.
//
// Without it: Badger truncates the log at a flipped bit, and the lost writes are never replayed because they precede
// the checkpoint.
//
// Also enforced in badger_load.go and badger_synced_manifest.go.
//
// Tests: TestOpenNamesADamagedMemtableLog, TestOpenNamesTheDamagedLogOfAFullMemtable, TestOpenNamesADamagedFlush,
// TestStaleMarksRaiseNoAlarm, TestDroppedTombstonesRaiseNoAlarm, TestOpenNamesAManifestThatLostItsEnd in
// raftstore/engine.
type syncedLogs struct {
	dir    string
	zeroed int // empty records that a crash had left in the MANIFEST before it was opened

	syncing sync.Mutex    // held during sync, so that older marks never replace newer ones; taken before mu
	stored  []memlog.Mark // guarded by syncing
	flushed uint64        // guarded by syncing; logs that end at or below this sequence get no mark

	mu struct {
		sync.Mutex
		last map[int]uint64 // by the number of the log; sync drops the logs that are gone
	}
}

// openSyncedLogs returns a *DamageError if a log has lost synced writes. It is called before Badger cuts the logs.
// flushed is the highest sequence in the tables. Memtables are flushed in order, so no log is needed up to there.
func openSyncedLogs(dir string, flushed uint64) (*syncedLogs, error) {
	marks, valid, err := memlog.ReadMarks(filepath.Join(dir, syncedFile))
	if err == nil && !valid {
		err = memlog.WriteMarks(filepath.Join(dir, syncedFile), nil) // allocates the file while there is space
	}
	if err != nil {
		return nil, err
	}
	logs, err := memLogIDs(dir)
	if err != nil {
		return nil, err
	}
	manifest, err := scanManifest(dir, nil)
	if err != nil {
		return nil, err
	}
	// Badger removes a log only after it has synced the record of its table, so that record was not torn by a crash.
	lost := func(m memlog.Mark) bool {
		return m.Log != manifestLog && m.Seq > flushed && !slices.Contains(logs, int(m.Log))
	}
	if (manifest.torn || manifest.zeroed > 0) && slices.ContainsFunc(marks, lost) {
		return nil, manifestDamage(dir)
	}
	s := &syncedLogs{dir: dir, zeroed: manifest.zeroed, stored: marks}
	s.mu.last = make(map[int]uint64)
	for _, id := range logs {
		c, err := memlog.Scan(memLogName(dir, id))
		if err != nil {
			return nil, err
		}
		for i, m := range marks {
			if i > 0 && int(m.Log) == id && m.Nonce == c.Nonce {
				// The log before this one is gone or empty, although it was never flushed.
				if p := marks[i-1]; flushed < p.Seq && p.Seq < m.Seq && !slices.Contains(logs, int(p.Log)) {
					return nil, &DamageError{File: memLogName(dir, int(p.Log)),
						Reason: fmt.Sprintf("the log was synced up to sequence %d, but is missing or empty", p.Seq)}
				}
			}
			if int(m.Log) == id && m.Seq > flushed && m.Lost(c) {
				return nil, &DamageError{File: memLogName(dir, id), Offset: c.End,
					Reason: fmt.Sprintf("the log was synced up to sequence %d, but can be read only up to %d", m.Seq, c.Seq)}
			}
		}
		s.written(id, c.Seq)
	}
	return s, nil
}

// written notes that a log holds the whole batch at seq.
func (s *syncedLogs) written(log int, seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.last[log] = seq
}

// sync calls syncFiles, which syncs all logs, and then records what they held before the call.
//
// Crash: in between, the previous marks remain. They cover the previous checkpoint, which is still the one in force.
func (s *syncedLogs) sync(syncFiles func() error) error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	marks, err := s.marks()
	if err != nil {
		return err
	}
	if err := syncFiles(); err != nil || slices.Equal(marks, s.stored) {
		return err
	}
	return s.store(marks)
}

// forget removes the marks of the logs that end at or below flushed, which is the highest sequence in the tables. It
// must be called before tables are replaced by others that may lack that sequence, as when they lose their tombstones.
// The next open would otherwise find a mark above all tables, and report its deleted log as lost.
//
// No check is lost with these marks. Memtables are flushed in order, so their logs are in tables, and the MANIFEST has
// the records of those tables. The MANIFEST's mark is renewed in the same write, so the loss of such a record is
// noticed. The other marks stay as they are, because their logs are not synced here.
//
// Crash: until the marks are written the tables still have the sequence, so the open passes over the old marks.
func (s *syncedLogs) forget(flushed uint64) error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	s.flushed = max(s.flushed, flushed)
	obsolete := func(m memlog.Mark) bool { return m.Log != manifestLog && m.Seq <= s.flushed }
	if !slices.ContainsFunc(s.stored, obsolete) {
		return nil
	}

	manifest, err := s.markManifest()
	if err != nil {
		return err
	}
	kept := slices.DeleteFunc(slices.Clone(s.stored), func(m memlog.Mark) bool {
		return m.Log == manifestLog || obsolete(m)
	})
	return s.store(append(kept, manifest))
}

// store replaces the marks durably. REQUIRES: s.syncing.
func (s *syncedLogs) store(marks []memlog.Mark) error {
	if err := memlog.WriteMarks(filepath.Join(s.dir, syncedFile), marks); err != nil {
		return err
	}
	s.stored = marks
	return nil
}

// marks describes the logs that exist and are not forgotten, oldest first, and then the MANIFEST, which has the tables
// of the others. REQUIRES: s.syncing.
func (s *syncedLogs) marks() (marks []memlog.Mark, err error) {
	s.mu.Lock()
	last := maps.Clone(s.mu.last)
	s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(last)) {
		f, err := os.Open(memLogName(s.dir, id))
		if errors.Is(err, os.ErrNotExist) {
			s.mu.Lock()
			delete(s.mu.last, id)
			s.mu.Unlock()
			continue
		}
		if err != nil {
			return nil, err
		}
		nonce, err := memlog.ReadNonce(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		if last[id] > s.flushed { // an iterator can keep a log long after its flush
			marks = append(marks, memlog.Mark{Log: uint32(id), Nonce: nonce, Seq: last[id]})
		}
	}
	manifest, err := s.markManifest()
	return append(marks, manifest), err
}

// close leaves only the MANIFEST's mark. REQUIRES: Badger is closed, and has flushed and removed all logs.
func (s *syncedLogs) close() error { return s.sync(func() error { return nil }) }
