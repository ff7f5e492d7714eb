package engine

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"

	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// Verify reads every table at full speed and checks all of it. Damage stops the engine, and is returned as an
// *OpenError with ErrCorrupt that names the file.
func (b *Badger) Verify() error {
	if err := verifyAllTables(b.dir); err != nil {
		return openError(b.dir, b.damage.report(err))
	}
	return nil
}

func verifyAllTables(dir string) error {
	tables, err := liveTables(dir)
	if err != nil {
		return err
	}
	return verifyTables(&tablefile.Verifier{}, dir, tables...)
}

// verifyTables checks tables that the MANIFEST has named. Badger may remove them meanwhile, which is no error.
func verifyTables(v *tablefile.Verifier, dir string, tables ...uint64) error {
	for _, id := range tables {
		path := table.NewFilename(id, dir)
		err := tableError(path, v.Verify(path))
		if err == nil {
			continue
		}
		// Badger truncates and removes a table only after it has taken it out of the MANIFEST.
		live, listErr := liveTables(dir)
		if listErr != nil {
			return listErr
		}
		if slices.Contains(live, id) {
			return err
		}
	}
	return nil
}

// newestBytes is how much of the newest tables is verified at open. Recovery reads those first, and they are the ones
// that a disk that ignores syncs loses in a crash.
const newestBytes = 64 << 20

// verifyAtOpen checks the tail of every table, and the newest tables completely. It returns their highest sequence, and
// whether any table is compressed.
func verifyAtOpen(o BadgerOptions) (maxSeq uint64, compressed bool, err error) {
	tables, err := liveTables(o.Dir)
	if err != nil {
		return 0, false, err
	}
	var v tablefile.Verifier
	verified := int64(0)
	for _, id := range slices.Backward(tables) {
		path := table.NewFilename(id, o.Dir)
		info, err := v.VerifyTail(path)
		if err == nil && !o.SkipVerify && verified < newestBytes {
			verified += info.Size
			err = v.Verify(path)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) { // Badger reports a missing table
			return 0, false, tableError(path, err)
		}
		maxSeq, compressed = max(maxSeq, info.MaxVersion), compressed || info.Compressed
	}
	return maxSeq, compressed, nil
}

var tableName = regexp.MustCompile(`\d+\.sst`)

// explainRefusal turns the error with which Badger refused to open a directory into an *OpenError. Badger's errors have
// no types, so the table that it names, if any, is verified.
func explainRefusal(dir string, refusal error) error {
	if id, ok := table.ParseFileID(tableName.FindString(refusal.Error())); ok {
		if err := verifyTables(&tablefile.Verifier{}, dir, id); errors.Is(err, ErrCorrupt) {
			return openError(dir, err)
		}
	}
	return &OpenError{Dir: dir, Err: refusal}
}

// liveTables returns the numbers of the tables that the MANIFEST names, ascending.
func liveTables(dir string) ([]uint64, error) {
	path := filepath.Join(dir, badger.ManifestFilename)
	manifest, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	changes, ok := readChanges(manifest)
	if !ok {
		return nil, &DamageError{File: path, Reason: "a record does not match its checksum"}
	}
	return slices.Sorted(maps.Keys(missingTables(changes, nil))), nil // without files, every table is missing
}

// tableError adds the file's name to damage that package tablefile has found.
func tableError(path string, err error) error {
	if d, ok := errors.AsType[*tablefile.DamageError](err); ok {
		return &DamageError{File: path, Offset: d.Offset, Reason: d.Reason}
	}
	return err
}
