package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// damagedFile holds the DamageError that stopped the engine, as JSON. If it names a file, the directory does not open
// again. If it names none, or is empty, the next open verifies all tables.
const damagedFile = "DAMAGED"

// Failed is closed when the engine has stopped because of damage, or of an error in its background work. The owner
// should stop serving then, also from its caches.
func (b *Badger) Failed() <-chan struct{} { return b.log.failed }

// Err returns why the engine has stopped, or nil.
func (b *Badger) Err() error { return b.log.failure() }

// damageState stops an engine at the first damage that a read, a compaction or the scrub finds.
//
// Rule E9: No operation succeeds over damaged bytes of a table.
// Gets and iterators read tables only through tablefile.Cursor and tablefile.Filter, which verify what they rely on each
// time. A compaction verifies its inputs after it has read them and before it commits. The first corruption is recorded
// and stops the node.
//
// Without it: a read skips a table and returns an outdated version, a function stores what it computes from that on all
// replicas, and a compaction makes the loss permanent.
//
// Also enforced in badger_guard.go.
//
// Tests: TestNoReadIsWrongOverDamage, TestNoCompactionIsWrongOverDamage, TestDamageStopsOnlyItsOwnEngine in
// raftstore/engine; TestADamagedTableStopsItsNode, TestAFunctionStoresNothingFromADamagedTable in server.
type damageState struct {
	dir      string
	log      *badgerLogger
	locating sync.Mutex // lets one of the readers that meet a bad block search for it
	once     sync.Once
	found    atomic.Pointer[BackgroundError]
}

// err returns the damage that has stopped the engine, or nil.
func (d *damageState) err() error {
	if e := d.found.Load(); e != nil {
		return e
	}
	return nil
}

// report stops the engine if err is a *DamageError. It returns err.
//
// Crash: damagedFile is written before anyone sees the error, because the process may end as soon as someone does.
func (d *damageState) report(err error) error {
	if damage, ok := errors.AsType[*DamageError](err); ok {
		d.once.Do(func() {
			if err := recordDamage(d.dir, *damage); err != nil {
				d.log.to.Error("can't record that the store is damaged; do not start it again", "error", err)
			}
			failure := &BackgroundError{Err: damage}
			d.found.Store(failure)
			d.log.fail(failure)
		})
	}
	return err
}

// failRead stops the engine after a read has met damage in a table.
func (d *damageState) failRead(table uint64, err error) error {
	return d.locate(fmt.Sprintf("a read met a damaged table (%v)", err), []uint64{table})
}

// locate stops the engine after a sign of damage, and verifies the suspects in their order to say where it is. Other
// reads go on meanwhile, which is safe because each of them verifies what it uses.
func (d *damageState) locate(symptom string, suspects []uint64) error {
	d.locating.Lock()
	defer d.locating.Unlock()
	if err := d.err(); err != nil {
		return err
	}
	err := verifyTables(&tablefile.Verifier{}, d.dir, suspects...)
	if !errors.Is(err, ErrCorrupt) {
		err = &DamageError{Reason: symptom + "; the next start verifies all tables"}
	}
	return &BackgroundError{Err: d.report(err)}
}

func recordDamage(dir string, damage DamageError) error {
	if damage.File != "" {
		damage.File = filepath.Base(damage.File) // the directory may be moved
	}
	text, err := json.Marshal(damage)
	if err != nil {
		return err
	}
	return vfs.WriteFile(vfs.OS(), filepath.Join(dir, damagedFile), append(text, '\n'))
}

// checkRecordedDamage refuses a directory in which damage was found before.
func checkRecordedDamage(dir string) error {
	path := filepath.Join(dir, damagedFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var damage DamageError
	if json.Unmarshal(text, &damage) == nil && damage.File != "" {
		damage.File = filepath.Join(dir, damage.File)
		return fmt.Errorf("%w (recorded in %s)", &damage, damagedFile)
	}
	if err := verifyAllTables(dir); err != nil {
		return err
	}
	return os.Remove(path)
}
