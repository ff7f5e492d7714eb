package engine

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/internal/base/vfs"
)

// Badger 4.9.6 writes a change to its MANIFEST and syncs it. If the sync fails, Badger deletes the new tables that the
// change names, but the change stays in the file, and the next open fails with "file does not exist for table". No data
// is lost: the change was never applied, so what it should have replaced (the tables of a compaction, the log of a
// memtable) still exists. Therefore the next open removes such changes from the MANIFEST. It must tell them from a
// table that was really lost:
//
//   - The input tables of a compaction are deleted only after its change is applied. If all of them exist, it was not
//     applied.
//   - A flush leaves no such trace. So when the engine hears of a failure it records, in a file of its own, which
//     tables the MANIFEST names that do not exist.
//
// Crash: that record is written while the process still runs. If the process dies before, the store does not open, and
// its replicas are restored from their peers.

// unmadeFile is that record: a JSON array of table numbers.
const unmadeFile = "UNMADE"

// change is one record of the MANIFEST, with its encoded bytes.
type change struct {
	raw     []byte
	created map[uint64]bool
	deleted map[uint64]bool
}

// manifestHead is the length of the MANIFEST's header: "Bdgr", and two versions.
const manifestHead = 8

// splitRecords returns the records of a MANIFEST. As in Badger, an incomplete record ends it. ok is false if a record is
// damaged.
//
//	length of the change, u32 | CRC-32C of it, u32 | the change; big endian
func splitRecords(manifest []byte) (records [][]byte, ok bool) {
	for rest := manifest[min(manifestHead, len(manifest)):]; len(rest) >= 8; {
		n := int(binary.BigEndian.Uint32(rest))
		if n > len(rest)-8 {
			// The first record, which may be empty, is never torn: the file gets its name after a sync.
			if len(records) == 0 || hasPrefixWithCRC(rest[8:], binary.BigEndian.Uint32(rest[4:])) {
				return nil, false // the record is complete, and its length is damaged
			}
			break
		}
		if crc32.Checksum(rest[8:8+n], y.CastagnoliCrcTable) != binary.BigEndian.Uint32(rest[4:]) {
			return nil, false
		}
		records, rest = append(records, rest[:8+n]), rest[8+n:]
	}
	return records, true
}

// readChanges decodes the records of a MANIFEST. ok is false if a record is damaged.
func readChanges(manifest []byte) (changes []change, ok bool) {
	records, ok := splitRecords(manifest)
	for _, record := range records {
		var set pb.ManifestChangeSet
		if proto.Unmarshal(record[8:], &set) != nil {
			return nil, false
		}
		c := change{raw: record, created: map[uint64]bool{}, deleted: map[uint64]bool{}}
		for _, one := range set.Changes {
			if one.Op == pb.ManifestChange_CREATE {
				c.created[one.Id] = true
			} else {
				c.deleted[one.Id] = true
			}
		}
		changes = append(changes, c)
	}
	return changes, ok
}

func hasPrefixWithCRC(b []byte, want uint32) bool {
	sum := uint32(0)
	for i := range b {
		if sum = crc32.Update(sum, y.CastagnoliCrcTable, b[i:i+1]); sum == want {
			return true
		}
	}
	return false
}

// missingTables returns the tables that exist according to the changes but have no file.
func missingTables(changes []change, files map[uint64]bool) map[uint64]bool {
	missing := map[uint64]bool{}
	for _, c := range changes {
		for id := range c.created {
			missing[id] = !files[id]
		}
		for id := range c.deleted {
			delete(missing, id)
		}
	}
	maps.DeleteFunc(missing, func(_ uint64, gone bool) bool { return !gone })
	return missing
}

// tableFiles returns the numbers of the tables that have a file.
func tableFiles(dir string) (map[uint64]bool, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	files := make(map[uint64]bool, len(names))
	for _, n := range names {
		if id, ok := table.ParseFileID(filepath.Base(n)); ok {
			files[id] = true
		}
	}
	return files, err
}

// recordUnmade records which tables the MANIFEST names that do not exist. Running compactions delete tables just after
// they have said so in the MANIFEST, so it reads both twice and keeps the tables that are missing both times.
func recordUnmade(dir string) error {
	missing := func() (map[uint64]bool, error) {
		manifest, err := os.ReadFile(filepath.Join(dir, badger.ManifestFilename))
		if err != nil {
			return nil, err
		}
		files, err := tableFiles(dir)
		changes, _ := readChanges(manifest)
		return missingTables(changes, files), err
	}
	first, firstErr := missing()
	second, secondErr := missing()
	known, err := readUnmade(dir)
	if err := errors.Join(firstErr, secondErr, err); err != nil {
		return err
	}
	maps.DeleteFunc(first, func(id uint64, _ bool) bool { return !second[id] })
	maps.Copy(first, known)
	text, err := json.Marshal(slices.Sorted(maps.Keys(first)))
	if err != nil {
		return err
	}
	return vfs.WriteFile(vfs.OS(), filepath.Join(dir, unmadeFile), append(text, '\n'))
}

func readUnmade(dir string) (map[uint64]bool, error) {
	text, err := os.ReadFile(filepath.Join(dir, unmadeFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var ids []uint64
	if err := json.Unmarshal(text, &ids); err != nil {
		return nil, fmt.Errorf("%s: %w", unmadeFile, err)
	}
	unmade := make(map[uint64]bool, len(ids))
	for _, id := range ids {
		unmade[id] = true
	}
	return unmade, nil
}

// repairManifest removes changes that were never applied. After a failure it rewrites the MANIFEST in any case: bytes
// whose sync failed may be only in the kernel's cache, and no later sync would write them to the disk.
//
// If a table is missing for another reason, the MANIFEST is left as it is, and Badger refuses to open.
func repairManifest(dir string) error {
	name := filepath.Join(dir, badger.ManifestFilename)
	manifest, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	files, err := tableFiles(dir)
	if err != nil {
		return err
	}
	unmade, err := readUnmade(dir)
	if err != nil {
		return err
	}
	changes, ok := readChanges(manifest)
	missing := missingTables(changes, files)
	if !ok || len(missing) == 0 && unmade == nil {
		return nil
	}
	kept := slices.DeleteFunc(slices.Clone(changes), func(c change) bool { return c.neverApplied(missing, files, unmade) })
	if len(missingTables(kept, files)) > 0 {
		return nil
	}
	repaired := slices.Clone(manifest[:manifestHead])
	for _, c := range kept {
		repaired = append(repaired, c.raw...)
	}
	if err := unmarkManifest(dir); err != nil {
		return err
	}
	if err := vfs.WriteFile(vfs.OS(), name, repaired); err != nil {
		return err
	}
	if unmade == nil {
		return nil
	}
	return os.Remove(filepath.Join(dir, unmadeFile))
}

// neverApplied says whether a change was written to the MANIFEST but never applied.
func (c *change) neverApplied(missing, files, unmade map[uint64]bool) bool {
	lost, noted := false, true
	for id := range c.created {
		lost = lost || missing[id]
		noted = noted && (unmade[id] || !missing[id])
	}
	if !lost || noted {
		return lost
	}
	for id := range c.deleted {
		if !files[id] {
			return false
		}
	}
	return len(c.deleted) > 0
}
