package engine

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/locuskv/locus/raftstore/engine/internal/memlog"
)

// manifestLog is the log number in the MANIFEST's mark. Memtable logs are numbered from 1.
const manifestLog = 0

// manifestState describes the MANIFEST like a memtable log, so that it can be compared with a mark of how much was
// synced (rule E10). Badger does not notice lost records: it reads zeros as empty records, takes an incomplete record
// for a torn write, and then deletes the tables that the lost records named.
type manifestState struct {
	// In Contents, Seq counts the records that are not empty. Nonce is the start of the first record, which changes
	// when Badger replaces the file with a shorter one.
	memlog.Contents
	zeroed int  // the number of empty records after the first
	torn   bool // the last record is incomplete
}

// scanManifest reads the MANIFEST. It returns a *DamageError if the file has a bad record, or fewer records than its
// mark says.
func scanManifest(dir string, marks []memlog.Mark) (s manifestState, err error) {
	manifest, err := os.ReadFile(filepath.Join(dir, badger.ManifestFilename))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return s, err
	}

	records, ok := splitRecords(manifest)
	s.End = manifestHead
	for i, record := range records {
		if i == 0 {
			copy(s.Nonce[:], record)
		}
		s.End += int64(len(record))
		if len(record) > 8 { // more than a length and a checksum
			s.Seq++
		} else if i > 0 {
			s.zeroed++
		}
	}
	s.torn = s.End < int64(len(manifest))

	lost := func(m memlog.Mark) bool { return m.Log == manifestLog && m.Lost(s.Contents) }
	if !ok || slices.ContainsFunc(marks, lost) {
		return s, manifestDamage(dir)
	}
	return s, nil
}

func manifestDamage(dir string) error {
	return &DamageError{
		File:   filepath.Join(dir, badger.ManifestFilename),
		Reason: "a record is missing or does not match its checksum",
	}
}

// checkSyncedManifest compares the MANIFEST with its stored mark. It is called before the MANIFEST is repaired.
func checkSyncedManifest(dir string) error {
	marks, _, err := memlog.ReadMarks(filepath.Join(dir, syncedFile))
	if err == nil {
		_, err = scanManifest(dir, marks)
	}
	return err
}

// unmarkManifest removes the MANIFEST's mark, before records are removed on purpose.
func unmarkManifest(dir string) error {
	path := filepath.Join(dir, syncedFile)
	marks, _, err := memlog.ReadMarks(path)
	if err != nil {
		return err
	}
	return memlog.WriteMarks(path, slices.DeleteFunc(marks, func(m memlog.Mark) bool { return m.Log == manifestLog }))
}

// markManifest syncs the MANIFEST and returns its mark. REQUIRES: s.syncing.
func (s *syncedLogs) markManifest() (memlog.Mark, error) {
	state, err := scanManifest(s.dir, s.stored)
	if err == nil && state.zeroed > s.zeroed {
		err = manifestDamage(s.dir) // records have turned into zeros since the engine was opened
	}
	mark := memlog.Mark{Log: manifestLog, Nonce: state.Nonce, Seq: state.Seq}
	if err == nil && !slices.Contains(s.stored, mark) {
		err = fsync(filepath.Join(s.dir, badger.ManifestFilename)) // Badger may not have synced the last record yet
	}
	return mark, err
}
